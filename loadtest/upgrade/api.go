package main

import (
	"context"
	"errors"
	"os/exec"
	"strings"
)

const (
	module = "github.com/varve-io/varve"
	tools  = "loadtest/upgrade/tools.mod"
)

// buildAPIDiff returns the path of apidiff in the build cache.
func buildAPIDiff(ctx context.Context) (path string, err error) {
	for range 2 { // The call that builds a tool may print a temporary path.
		path, err = output(ctx, "go", "tool", "-modfile="+tools, "-n", "apidiff")
	}
	return strings.TrimSpace(path), err
}

// exportAPI writes the exported names of the module in dir to a file.
func (t *tree) exportAPI(ctx context.Context, dir, path string) error {
	apidiff, err := t.apidiff()
	if err != nil {
		return err
	}
	write := exec.CommandContext(ctx, apidiff, "-m", "-w", path, module)
	write.Dir = dir
	return capture(write).failure()
}

// checkGoAPI compares the exported names of all packages that are not internal.
func checkGoAPI(ctx context.Context, b builds, _ string) error {
	apidiff, err := b.apidiff()
	if err != nil {
		return err
	}
	old, err := b.cached("api", tools, func(path string) error { return b.exportAPI(ctx, b.source, path) })
	if err != nil {
		return err
	}
	head, err := b.headAPI()
	if err != nil {
		return err
	}
	changes, err := output(ctx, apidiff, "-m", "-incompatible", old, head)
	if changes = strings.TrimSpace(changes); err == nil && changes != "" {
		return errors.New(changes) // apidiff reports changes with exit code 0
	}
	return err
}

func checkProtobuf(ctx context.Context, b builds, _ string) error {
	b.buf.Lock()
	defer b.buf.Unlock()
	_, err := output(ctx, "sh", "sdk/proto/generate.sh", "breaking", b.Commit)
	return err
}
