package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/varve-io/varve/infra/testkit/gotest"
	"github.com/varve-io/varve/infra/testkit/server"
)

// tree is what the checks need of this tree.
type tree struct {
	dir       string // for the files of this run
	head      string // its varve
	headLevel int
}

// builds are a release and this tree.
type builds struct {
	gotest.Released
	*tree
	cache   string                   // the directory of all that is kept of the release
	source  string                   // the release's source tree
	old     string                   // the release's varve
	clients []func() (string, error) // Each builds a program in testdata with the release's SDK, once.
}

// canRollBack reports whether the release can still use its data after this tree has.
func (b builds) canRollBack() bool { return b.Level >= baselineLevel }

// readers returns the binaries that can read the release's bucket after this tree has written to it.
func (b builds) readers() []string {
	if b.canRollBack() {
		return []string{b.head, b.old}
	}
	return []string{b.head}
}

func buildTree(ctx context.Context, dir string) (*tree, error) {
	head, err := server.TestBinary()
	if err != nil {
		return nil, err
	}
	v, err := versionOf(ctx, head)
	return &tree{dir: dir, head: head, headLevel: v.FormatLevel}, err
}

// version is the output of "varve version", which format level 1 lacks.
type version struct {
	FormatLevel int
	Features    []string
}

func versionOf(ctx context.Context, binary string) (v version, err error) {
	out, err := output(ctx, binary, "version", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &v)
	}
	return v, err
}

// buildRelease builds the server of a release, unless the cache has it.
func buildRelease(ctx context.Context, release gotest.Released, t *tree) (builds, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return builds{}, err
	}
	b := builds{Released: release, tree: t, cache: filepath.Join(cache, "varve", "release-"+release.Commit)}
	if b.source, err = b.cached("source", "", func(path string) error { return b.extract(ctx, path) }); err != nil {
		return b, err
	}
	compile := func(source string) func(string) error {
		return func(path string) error {
			fmt.Printf("building %s of release %.8s\n", filepath.Base(path), b.Commit)
			_, err := output(ctx, "go", "-C", b.source, "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", path, source)
			return err
		}
	}
	if b.old, err = b.cached("varve", "", compile("./services/varve")); err != nil {
		return b, err
	}
	for level := 1; level <= b.Level; level++ {
		name := fmt.Sprint("client", level)
		// A file named on the command line takes its imports from the module of the working directory.
		source, err := filepath.Abs(filepath.Join("loadtest/upgrade/testdata", name, "main.go"))
		if err != nil {
			return b, err
		}
		b.clients = append(b.clients, sync.OnceValues(func() (string, error) { return b.cached(name, source, compile(source)) }))
	}
	return b, nil
}

// cached returns the path of a file or directory in the release's cache, and calls create if it is
// missing. It appears only once it is complete. If it depends on a file of this tree, input names that.
func (b builds) cached(name, input string, create func(path string) error) (path string, err error) {
	path = filepath.Join(b.cache, name)
	if input != "" {
		text, err := os.ReadFile(input)
		if err != nil {
			return "", err
		}
		path += fmt.Sprintf("-%.8x", sha256.Sum256(text))
	}
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	if err := os.MkdirAll(b.cache, 0o755); err != nil {
		return "", err
	}
	temp, err := os.MkdirTemp(b.cache, "incomplete-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	if err := create(filepath.Join(temp, name)); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(temp, name), path); !errors.Is(err, os.ErrExist) { // Another run may have been first.
		return path, err
	}
	return path, nil
}

// extract writes the release's source tree to dir.
func (b builds) extract(ctx context.Context, dir string) error {
	if _, err := output(ctx, "git", "archive", "--prefix="+filepath.Base(dir)+"/", "-o", dir+".tar", b.Commit); err != nil {
		return fmt.Errorf("%w\nreleases are built from the repository's history; in a shallow clone, run `git fetch --unshallow` first", err)
	}
	_, err := output(ctx, "tar", "-x", "-f", dir+".tar", "-C", filepath.Dir(dir))
	return err
}

// runClients runs the release's applications, each in a new namespace that begins with prefix.
func (b builds) runClients(ctx context.Context, servers, prefix string) error {
	return together(b.clients, func(build func() (string, error)) error {
		client, err := build()
		if err == nil {
			_, err = output(ctx, client, servers, prefix+"-"+filepath.Base(client))
		}
		return err
	})
}
