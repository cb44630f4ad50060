package server

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
)

// BuildCommit compiles the binary of an earlier commit of a repository in an empty directory, and returns its path.
func BuildCommit(ctx context.Context, repository, commit, dir string) (string, error) {
	for _, args := range [][]string{
		{"git", "clone", "--quiet", "--no-checkout", repository, dir},
		{"git", "-C", dir, "checkout", "--quiet", commit},
		{"go", "-C", dir, "build", "-o", "varve", "./services/varve"},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("%v: %w\n%s", args, err, out)
		}
	}
	return filepath.Join(dir, "varve"), nil
}
