package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/varve-io/varve/infra/gotest"
	"github.com/varve-io/varve/infra/server"
)

const release = gotest.Release

// builds are the programs that the checks run.
type builds struct {
	source string // the release's source tree
	old    string // the release's varve
	client string // testdata/client, built with the release's SDK
	head   string // this tree's varve
}

// build builds the release in the cache, and this tree in dir. The go command leaves a cached
// binary alone if it is up to date.
func build(ctx context.Context, dir string) (b builds, err error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return b, err
	}
	cache = filepath.Join(cache, "varve", "release-"+release)
	b = builds{source: filepath.Join(cache, "source"), old: filepath.Join(cache, "varve"), client: filepath.Join(cache, "client")}
	if err := extract(ctx, b.source); err != nil {
		return b, err
	}
	client, err := filepath.Abs("loadtest/upgrade/testdata/client/main.go")
	if err != nil {
		return b, err
	}
	// A file named on the command line takes its imports from the module of the working directory.
	for binary, source := range map[string]string{b.old: "./services/varve", b.client: client} {
		if _, err := output(ctx, "go", "-C", b.source, "build", "-buildvcs=false", "-o", binary, source); err != nil {
			return b, err
		}
	}
	b.head, err = server.Build(ctx, dir)
	return b, err
}

// extract writes the release's source tree to dir, unless it is there. The directory appears
// only once it is complete.
func extract(ctx context.Context, dir string) (err error) {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	temp, err := os.MkdirTemp(filepath.Dir(dir), "extract-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	archive := filepath.Join(temp, "source.tar")
	if _, err := output(ctx, "git", "archive", "--prefix=source/", "-o", archive, release); err != nil {
		return fmt.Errorf("%w\nthe release is built from the repository's history; in a shallow clone, run `git fetch --unshallow` first", err)
	}
	if _, err := output(ctx, "tar", "-x", "-f", archive, "-C", temp); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(temp, "source"), dir); !errors.Is(err, os.ErrExist) { // another run may have been first
		return err
	}
	return nil
}
