package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/store/versity"
	"github.com/varve-io/varve/infra/testkit/conda"
	"github.com/varve-io/varve/infra/testkit/gotest"
	"github.com/varve-io/varve/infra/testkit/server"
)

// binaries is the directory of the server and the test binaries.
const binaries = "bin/test"

// fewCollections trades memory for processor time. A GOGC in the environment overrides it.
const fewCollections = "GOGC=400"

// raceCompilerFlags leaves out the debug information. Other builds keep it, because they share
// their compiled packages with `make build`.
const raceCompilerFlags = "-gcflags=all=-dwarf=false"

// shareBuildCache gives the go commands of this run, and those of the tests, the settings of the Makefile.
func shareBuildCache(ctx context.Context) error {
	flags, err := goOutput(ctx, "env", "GOFLAGS")
	if err != nil {
		return err
	}
	if !strings.Contains(flags, "-trimpath") {
		flags += " -trimpath"
	}
	return errors.Join(os.Setenv("GOFLAGS", flags), os.Setenv("CGO_ENABLED", "0"))
}

// goOutput runs the go command and returns the line that it prints.
func goOutput(ctx context.Context, args ...string) (string, error) {
	command := exec.CommandContext(ctx, "go", args...)
	command.Stderr = os.Stderr
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}

// prepare builds everything that the tests of the packages need.
func prepare(ctx context.Context, packages []pkg, o options) error {
	if o.race {
		if err := checkRaceDetector(ctx); err != nil {
			return err
		}
	}
	if !o.short {
		if err := errors.Join(installStores(ctx, o), buildServer(ctx)); err != nil {
			return err
		}
	}
	return link(ctx, packages, o)
}

// checkRaceDetector returns an error if this machine cannot build with the race detector.
func checkRaceDetector(ctx context.Context) error {
	probe := exec.CommandContext(ctx, "go", "build", "runtime/cgo")
	probe.Env = append(probe.Environ(), "CGO_ENABLED=1")
	if out, err := probe.CombinedOutput(); err != nil {
		return fmt.Errorf("the race detector needs a C compiler, which \"make deps\" installs: %w\n%s", err, out)
	}
	return nil
}

// buildServer builds the server for all tests that start one.
func buildServer(ctx context.Context) error {
	defer progress("still building the server")()
	binary, err := server.BuildStatic(ctx, "./services/varve", binaries)
	if err != nil {
		return err
	}
	return os.Setenv(server.BinaryVariable, binary)
}

// installStores builds the S3 servers that the selected tests use, unless they are installed or cached.
func installStores(ctx context.Context, o options) error {
	if o.tags == "" {
		// A test that starts MinIO without its tag fails with this path, instead of building the server.
		return os.Setenv(conda.MinIO().Variable, "/this test needs the build tag minio")
	}
	var programs []store.Program
	if o.hasTag("minio") || o.hasTag(gotest.SystemTag) {
		programs = append(programs, minio.Program())
	}
	if o.hasTag("versity") {
		programs = append(programs, versity.Program())
	}
	defer progress("still building an S3 server; this takes a few minutes, once")()
	for _, p := range programs {
		if _, err := p.Binary(ctx); err != nil {
			return fmt.Errorf("the tests need a real S3 server: %w", err)
		}
	}
	return nil
}

// link builds the test binaries and records their paths. The go command leaves a binary alone if it is up to date.
func link(ctx context.Context, packages []pkg, o options) error {
	defer progress("still compiling the tests")()
	// `make check` runs vet. Like go test, this leaves out the debug information, which is slow to link.
	flags, mode := []string{"test", "-c", "-vet=off", "-ldflags=-s -w"}, "untagged"
	if o.tags != "" {
		flags, mode = append(flags, "-tags="+o.tags), o.tags
	}
	if o.race {
		flags, mode = append(flags, "-race", raceCompilerFlags), mode+"-race"
	}
	root, err := filepath.Abs(filepath.Join(binaries, mode))
	if err != nil {
		return err
	}
	// The go command names a binary after the last element of the import path, so packages that
	// share that element need different directories.
	type batch struct{ module, dir string }
	batches, seen := map[batch][]string{}, map[string]int{}
	for i, p := range packages {
		name := path.Base(p.ImportPath) + ".test"
		b := batch{p.module, filepath.Join(root, strconv.Itoa(seen[name]))}
		seen[name]++
		batches[b] = append(batches[b], p.ImportPath)
		packages[i].binary = filepath.Join(b.dir, name)
	}
	for b, paths := range batches {
		command := exec.CommandContext(ctx, "go", slices.Concat(flags, []string{"-o", b.dir + "/"}, paths)...)
		command.Dir, command.Env = b.module, append([]string{fewCollections}, os.Environ()...)
		if o.race {
			command.Env = append(command.Environ(), "CGO_ENABLED=1")
		}
		if out, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("build the tests: %w\n%s", err, out)
		}
	}
	return nil
}

// progress prints message every 30 seconds until stop is called.
func progress(message string) (stop func()) {
	done := make(chan struct{})
	var printer sync.WaitGroup
	printer.Go(func() {
		for {
			select {
			case <-time.After(30 * time.Second):
				fmt.Println(message)
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		printer.Wait()
	}
}
