package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

// A pkg is a package as `go list -json` describes it.
type pkg struct {
	ImportPath, Dir, ForTest           string
	GoFiles, TestGoFiles, XTestGoFiles []string
	Deps, TestImports, XTestImports    []string
	Error                              *struct{ Err string }

	module   string   // The directory of the package's module.
	only     []string // The tests to run, unless it is empty.
	testDeps []string // Every package that the test binary links.
	binary   string   // The path of the test binary, once it is linked.
}

// name returns the package's path relative to the root of the repository.
func (p pkg) name() string { return relative(p.ImportPath) }

func relative(importPath string) string { return strings.TrimPrefix(importPath, module+"/") }

// list returns the packages that o.patterns match, or else those of the modules that the run covers.
func list(ctx context.Context, o options) ([]pkg, error) {
	modules, patterns := []string{"."}, o.patterns
	if len(patterns) == 0 {
		patterns = []string{"./..."}
		// The nested module compiles the client libraries of other systems, which the quicker runs avoid.
		if o.hasTag(gotest.SystemTag) || o.race && !o.core {
			modules = gotest.Modules()
		}
	}
	var all []pkg
	testDeps := map[string][]string{}
	for _, dir := range modules {
		args := []string{"-C", dir, "list", "-e", "-test", "-tags=" + o.tags,
			"-json=ImportPath,Dir,ForTest,GoFiles,TestGoFiles,XTestGoFiles,Deps,TestImports,XTestImports,Error"}
		command := exec.CommandContext(ctx, "go", append(args, patterns...)...)
		command.Stderr = os.Stderr
		out, err := command.Output()
		if err != nil {
			return nil, fmt.Errorf("go list in %s: %w", dir, err)
		}
		for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
			p := pkg{module: dir}
			if err := decoder.Decode(&p); err != nil {
				return nil, fmt.Errorf("go list in %s: %w", dir, err)
			}
			if p.Error != nil {
				return nil, fmt.Errorf("package %s: %s", p.name(), p.Error.Err)
			}
			if tested, ok := strings.CutSuffix(p.ImportPath, ".test"); ok {
				testDeps[tested] = p.Deps
				continue
			}
			if p.ForTest != "" {
				continue
			}
			if dir != "." && o.hasTag(gotest.SystemTag) {
				p.only, err = testsIn(p.Dir, slices.Concat(p.TestGoFiles, p.XTestGoFiles))
			} else if o.tags != "" {
				p.only, err = taggedTests(p)
			} else if o.race && !o.full && p.name() == commandLine {
				p.only, err = testsIn(p.Dir, p.TestGoFiles)
			}
			if err != nil {
				return nil, err
			}
			all = append(all, p)
		}
	}
	for i := range all {
		all[i].testDeps = testDeps[all[i].ImportPath]
	}
	return all, nil
}

// taggedTests returns the tests in those test files of p that a build without tags leaves out.
func taggedTests(p pkg) ([]string, error) {
	var files []string
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		untagged, err := build.Default.MatchFile(p.Dir, name)
		if err != nil {
			return nil, err
		}
		if !untagged {
			files = append(files, name)
		}
	}
	return testsIn(p.Dir, files)
}

// testsIn returns the names of the tests in some files of a directory.
func testsIn(dir string, files []string) (names []string, _ error) {
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, name), nil, 0)
		if err != nil {
			return nil, err
		}
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Recv != nil || f.Name.Name == "TestMain" {
				continue
			}
			if n := f.Name.Name; strings.HasPrefix(n, "Test") || strings.HasPrefix(n, "Fuzz") || strings.HasPrefix(n, "Example") {
				names = append(names, n)
			}
		}
	}
	return names, nil
}
