package cache

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
)

// A Crate is a Rust program that is published on crates.io.
type Crate struct {
	Name, Version string
	Program       string // The name of its binary.
}

// Find returns the program in PATH if there is one, and otherwise builds the crate into the cache.
// It also returns the version for a report, which is not known for a program in PATH.
func (c Crate) Find(ctx context.Context) (path, version string, err error) {
	if path, err := exec.LookPath(c.Program); err == nil {
		return path, "at " + path, nil
	}
	dir, err := Install(ctx, c.Name, nil, "cargo", "install", "--locked", "--root", ".", c.Name+"@"+c.Version)
	if err != nil {
		return "", "", fmt.Errorf("build %s %s, which needs a current Rust toolchain unless %s is in PATH: %w", c.Name, c.Version, c.Program, err)
	}
	return filepath.Join(dir, "bin", c.Program), c.Version, nil
}
