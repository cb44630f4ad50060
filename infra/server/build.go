package server

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Build compiles the one binary into dir (made if missing) and returns its
// absolute path. It must be called in the module's root.
func Build(ctx context.Context, dir string) (string, error) {
	return BuildStatic(ctx, "./services/varve", dir)
}

// BuildStatic is [Build] for any main package. Left to itself, Go links the C library wherever
// it finds a C compiler, and the binary then runs only where that library is.
func BuildStatic(ctx context.Context, pkg, dir string) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, filepath.Base(pkg)))
	if err != nil {
		return "", err
	}
	build := exec.CommandContext(ctx, "go", "build", "-o", path, pkg)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return path, nil
}
