package main

import (
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
)

const module = "github.com/varve-io/varve"

// checkGoAPI compares the exported names of all packages that are not internal.
func checkGoAPI(ctx context.Context, b builds, dir string) error {
	apidiff, exported := filepath.Join(dir, "apidiff"), filepath.Join(dir, "release.api")
	if _, err := output(ctx, "go", "build", "-modfile=loadtest/upgrade/tools.mod", "-o", apidiff, "golang.org/x/exp/cmd/apidiff"); err != nil {
		return err
	}
	write := exec.CommandContext(ctx, apidiff, "-m", "-w", exported, module)
	write.Dir = b.source
	if err := capture(write).failure(); err != nil {
		return err
	}
	changes, err := output(ctx, apidiff, "-m", "-incompatible", exported, module)
	if changes = strings.TrimSpace(changes); err == nil && changes != "" {
		return errors.New(changes) // apidiff reports changes with exit code 0
	}
	return err
}

func checkProtobuf(ctx context.Context, _ builds, _ string) error {
	_, err := output(ctx, "sh", "sdk/proto/generate.sh", "breaking", release)
	return err
}
