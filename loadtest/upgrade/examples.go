package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/ci/manual"
)

// examplesAtOnce bounds the servers that one check of the examples runs.
const examplesAtOnce = 3

// releasedManual returns the pages of the release's manual, as a user who has followed the changelog would write them.
func (b builds) releasedManual() (map[string]string, error) {
	pages, err := manual.Pages(os.DirFS(b.source))
	if err != nil {
		return nil, err
	}
	return pages, followChangelog(pages, exceptions())
}

// runExamples runs each of the release's examples in a language against this tree, in a directory of its own below dir.
func (b builds) runExamples(ctx context.Context, language manual.Language, dir string, env ...string) error {
	pages, err := b.releasedManual()
	if err != nil {
		return err
	}
	examples, err := manual.Examples(pages, language)
	if err != nil {
		return err
	}
	errs := make([]error, len(examples))
	var runs errgroup.Group
	runs.SetLimit(examplesAtOnce)
	for i, e := range examples {
		runs.Go(func() error {
			errs[i] = b.runExample(ctx, e, dir, env...)
			return nil // The report names every page that fails.
		})
	}
	return errors.Join(runs.Wait(), errors.Join(errs...))
}

func (b builds) runExample(ctx context.Context, e manual.Example, dir string, env ...string) error {
	dir = filepath.Join(dir, strings.TrimSuffix(e.Page, ".md"))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return e.Run(ctx, manual.Setting{Varve: b.head, Dir: dir, Env: env})
}

func checkShellExamples(ctx context.Context, b builds, dir string) error {
	return b.runExamples(ctx, manual.Shell, dir)
}

func checkPythonExamples(ctx context.Context, b builds, dir string) error {
	// Only the dependencies are used from the cache. The copy of this tree's package comes first in the path.
	site, err := b.installPython(ctx, "examples-", "sdk/python/pyproject.toml", "./sdk/python", "standardwebhooks==1.4.2")
	if err != nil {
		return err
	}
	own := filepath.Join(dir, "site")
	if err := os.CopyFS(filepath.Join(own, "varve"), os.DirFS("sdk/python/varve")); err != nil {
		return err
	}
	return b.runExamples(ctx, manual.Python, dir, "PYTHONPATH="+own+string(os.PathListSeparator)+site)
}

func checkTypeScriptExamples(ctx context.Context, b builds, dir string) error {
	packages, err := b.cached("examples-npm", "sdk/typescript/package-lock.json", func(path string) error {
		_, err := output(ctx, "sh", "-ec", `mkdir "$0"; cp sdk/typescript/package*.json "$0"; cd "$0"; `+installNodePackages, path)
		return err
	})
	if err != nil {
		return err
	}
	// The examples lie in the package, so their imports of "varve" resolve to the package's exports.
	const build = `cp -R sdk/typescript/src sdk/typescript/*.json "$0"; cd "$0"; ln -s "$1/node_modules" .; node_modules/.bin/tsc --noCheck`
	if _, err := output(ctx, "sh", "-ec", build, dir, packages); err != nil {
		return err
	}
	return b.runExamples(ctx, manual.JavaScript, dir)
}

// checkGoExamples builds the release's Go code with this tree's SDK. Each block of the manual is either
// a whole program, or an excerpt of an example function of package sdk, which checks its own output.
func checkGoExamples(ctx context.Context, b builds, dir string) error {
	functions, err := filepath.Glob(filepath.Join(b.source, "sdk", "example*_test.go"))
	if err != nil {
		return err
	}
	// A file named on the command line takes its imports from the module of the working directory.
	compile := append([]string{"test", "-c", "-vet=off", "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(dir, "functions")}, functions...)
	if _, err := output(ctx, "go", compile...); err != nil {
		return err
	}
	run := manual.Example{Page: "sdk", Language: manual.Shell, Blocks: []string{`"$PROGRAMS/functions" -test.v`}}
	if err := b.runExample(ctx, run, dir, "PROGRAMS="+dir); err != nil {
		return err
	}
	return b.buildGoPrograms(ctx, dir)
}

// buildGoPrograms compiles the whole programs of the manual. They do not end by themselves, so they are not run.
func (b builds) buildGoPrograms(ctx context.Context, dir string) error {
	pages, err := b.releasedManual()
	if err != nil {
		return err
	}
	for page, text := range pages {
		for i, block := range manual.Blocks(text, "go") {
			if !strings.HasPrefix(block, "package main\n") {
				continue
			}
			file := filepath.Join(dir, fmt.Sprintf("%s-%d.go", filepath.Base(page), i))
			if err := os.WriteFile(file, []byte(block), 0o600); err != nil {
				return err
			}
			// Listing a package's export data compiles it, and saves the time of the linker.
			if _, err := output(ctx, "go", "list", "-trimpath", "-export", file); err != nil {
				return err
			}
		}
	}
	return nil
}
