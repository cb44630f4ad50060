package cache

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/cenkalti/backoff/v5"

	"github.com/varve-io/varve/infra/testkit/apt"
)

// installing makes parallel tests wait for one installation instead of repeating it.
var installing sync.Mutex

// Install returns a directory in which a command has run on some files. The directory is named
// after a checksum of both, so the command runs only if one of them is new.
func Install(ctx context.Context, name string, files map[string][]byte, command ...string) (string, error) {
	installing.Lock()
	defer installing.Unlock()
	root, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", files, command))
	dir := filepath.Join(root, "varve", "kafka", fmt.Sprintf("%s-%x", name, sum[:6]))
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return "", err
	}
	// The rename at the end keeps an interrupted installation out of the cache.
	work, err := os.MkdirTemp(filepath.Dir(dir), "install-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(work) }()
	for file, text := range files {
		if err := os.WriteFile(filepath.Join(work, file), text, 0o600); err != nil {
			return "", err
		}
	}
	if err := run(ctx, work, command); err != nil {
		return "", err
	}
	if err := os.Rename(work, dir); err != nil && !os.IsExist(err) { // Another process may have finished first.
		return "", err
	}
	return dir, nil
}

// run tries three times, because one of many downloads can fail.
func run(ctx context.Context, dir string, args []string) error {
	program, err := apt.Find(args[0])
	if err != nil {
		return err
	}
	_, err = backoff.Retry(ctx, func() (any, error) {
		command := exec.CommandContext(ctx, program, args[1:]...)
		command.Dir = dir
		if out, err := command.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%s: %w\n%s", command, err, out[max(0, len(out)-6000):])
		}
		return nil, nil
	}, backoff.WithMaxTries(3), backoff.WithMaxElapsedTime(0))
	return err
}
