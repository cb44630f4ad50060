package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Install returns the path of a program's binary, and builds it first if the cache has
// none. That takes some minutes and needs the Go tool and the module proxy; ctx bounds it.
// While another process builds it, Install waits.
func Install(ctx context.Context, p Program) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find a cache directory for %s: %w; set XDG_CACHE_HOME or HOME", p.Name, err)
	}
	return install(ctx, p, filepath.Join(cache, "varve", "bin"), buildInto)
}

// install does Install's work in dir; build makes the binary in a directory.
func install(ctx context.Context, p Program, dir string, build func(ctx context.Context, p Program, dir string) error) (string, error) {
	path := filepath.Join(dir, p.Name)
	stamp := path + "-" + p.Version // names the version that lies at path
	if installed(path, stamp) {
		return path, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("make a cache directory for %s: %w", p.Name, err)
	}
	unlock, err := lockFile(ctx, path+".lock")
	if err != nil {
		return "", err
	}
	defer unlock()
	if installed(path, stamp) {
		return path, nil
	}
	if adopt(ctx, p, path) {
		return path, writeStamp(p, stamp)
	}
	// Built next door and renamed, so that a build that is cut off leaves nothing
	// that looks like a binary. While the lock is held, what others left is rubbish.
	left, _ := filepath.Glob(filepath.Join(dir, p.Name+"-build-*")) // the pattern is a good one
	for _, old := range left {
		if err := os.RemoveAll(old); err != nil {
			return "", fmt.Errorf("remove what a build of %s left: %w", p.Name, err)
		}
	}
	work, err := os.MkdirTemp(dir, p.Name+"-build-")
	if err != nil {
		return "", fmt.Errorf("make a directory for building %s: %w", p.Name, err)
	}
	defer os.RemoveAll(work)
	if err := build(ctx, p, work); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(work, p.Name), path); err != nil {
		return "", fmt.Errorf("put %s in place: %w", p.Name, err)
	}
	return path, writeStamp(p, stamp)
}

func installed(path, stamp string) bool {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Mode()&0o100 == 0 {
		return false
	}
	_, err = os.Stat(stamp)
	return err == nil
}

// adopt says whether the binary at path was built by hand from the pinned
// module.
func adopt(ctx context.Context, p Program, path string) bool {
	out, err := exec.CommandContext(ctx, "go", "version", "-m", path).Output()
	return err == nil && bytes.Contains(out, []byte("\tpath\t"+p.Package+"\n")) && bytes.Contains(out, []byte("\t"+p.Version+"\t"))
}

func writeStamp(p Program, stamp string) error {
	if err := os.WriteFile(stamp, []byte(p.module()+"\n"), 0o600); err != nil {
		return fmt.Errorf("note the version of %s: %w", p.Name, err)
	}
	return nil
}

func buildInto(ctx context.Context, p Program, dir string) error {
	cmd := exec.CommandContext(ctx, "go", "install", p.module())
	cmd.Dir = dir // outside of any module, so that no go.mod interferes
	cmd.Env = append(os.Environ(), "GOBIN="+dir, "GOFLAGS=-trimpath", "CGO_ENABLED=0", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("install %s: go install %s: %w: %s; check that `go` is in PATH and GOPROXY can be reached, or build it by hand with GOBIN set to that directory",
			p.Name, p.module(), err, tail(out, 600))
	}
	return nil
}

func tail(b []byte, n int) []byte {
	if len(b) > n {
		b = b[len(b)-n:]
	}
	return bytes.TrimSpace(b)
}

// lockFile takes an exclusive lock that ends with the process at the latest.
func lockFile(ctx context.Context, path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the lock of an installation: %w", err)
	}
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return func() { f.Close() }, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			f.Close()
			return nil, &fs.PathError{Op: "lock", Path: path, Err: err}
		}
		select {
		case <-ctx.Done():
			f.Close()
			return nil, fmt.Errorf("wait for another process that installs a server: %w", context.Cause(ctx))
		case <-time.After(100 * time.Millisecond):
		}
	}
}
