package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// BinaryVariable names the environment variable that gives tests a binary which is already built.
// Its value is the absolute path of a file named varve.
const BinaryVariable = "VARVE_TEST_BINARY"

// TestBinary returns the path of the varve binary that all tests share. That is the value of
// [BinaryVariable] if it is set. Otherwise the first call in a process brings bin/test/varve up to
// date, which works in any directory of the repository. Callers must not change the file.
func TestBinary() (string, error) {
	path := os.Getenv(BinaryVariable)
	if path == "" {
		return buildShared()
	}
	// Tests run in many directories, and shell scripts find the binary through PATH.
	if !filepath.IsAbs(path) || filepath.Base(path) != "varve" {
		return "", fmt.Errorf("%s is %q: want the absolute path of a file named varve", BinaryVariable, path)
	}
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%s: %w", BinaryVariable, err)
	}
	return path, nil
}

var buildShared = sync.OnceValues(func() (string, error) {
	root, err := repositoryRoot()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(root, "bin", "test")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	// The tests of several packages start together. One links the binary, and the others find it current.
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir, err)
	}
	return build(context.Background(), "./services/varve", dir, "-C", root)
})

// repositoryRoot looks upwards from the working directory for the one that holds the server's source.
func repositoryRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "services", "varve")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("the working directory is outside the repository: set " + BinaryVariable)
}
