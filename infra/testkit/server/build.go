package server

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Build compiles the one binary into dir (made if missing) and returns its
// absolute path. It must be called in the module's root.
func Build(ctx context.Context, dir string) (string, error) {
	return build(ctx, "./services/varve", dir, commitFlags(ctx)...)
}

// commitFlags returns the flags that make the binary show its commit, or none outside a checkout.
// The go command does not record the commit with -buildvcs=false, nor in a linked worktree.
func commitFlags(ctx context.Context) []string {
	commit, err := exec.CommandContext(ctx, "git", "--git-dir=.git", "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*").Output()
	if err != nil {
		return nil
	}
	inherited := "" // a flag on the command line replaces the one in GOFLAGS
	for flag := range strings.FieldsSeq(os.Getenv("GOFLAGS")) {
		if value, ok := strings.CutPrefix(flag, "-ldflags="); ok {
			inherited = value + " "
		}
	}
	return []string{"-ldflags=" + inherited + "-X github.com/varve-io/varve/services/internal/cli.commit=" + strings.TrimSpace(string(commit))}
}

// BuildStatic is [Build] for any main package. Left to itself, Go links the C library wherever
// it finds a C compiler, and the binary then runs only where that library is.
func BuildStatic(ctx context.Context, pkg, dir string) (string, error) {
	return build(ctx, pkg, dir)
}

func build(ctx context.Context, pkg, dir string, flags ...string) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, filepath.Base(pkg)))
	if err != nil {
		return "", err
	}
	build := exec.CommandContext(ctx, "go", slices.Concat([]string{"build"}, flags, []string{"-trimpath", "-o", path, pkg})...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return path, nil
}
