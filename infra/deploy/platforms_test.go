//go:build deploy && system

package deploy_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/varve-io/varve/infra/deploy"
)

func packageList(p deploy.Platform) string { return work("packages-" + p.OS + "-" + p.Arch) }

// listPackages records the packages of each platform's binary, dependencies first. It may download modules.
func listPackages(ctx context.Context) error {
	for _, p := range deploy.Platforms() {
		list := exec.CommandContext(ctx, "go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module", "./services/varve")
		list.Env, list.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+p.OS, "GOARCH="+p.Arch), os.Stderr
		out, err := list.Output()
		if err != nil {
			return fmt.Errorf("list the packages for %s: %w", p, err)
		}
		if err := os.WriteFile(packageList(p), out, 0o644); err != nil {
			return err
		}
	}
	return nil
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// Compiling for another platform takes minutes. Checking the types from source takes seconds, and
// finds a system call or a function that is missing there.
func TestEveryPlatformTypeChecks(t *testing.T) {
	t.Parallel()
	positions, parsed := token.NewFileSet(), map[string]*ast.File{}
	for _, platform := range deploy.Platforms() {
		list, err := os.ReadFile(packageList(platform))
		check(t, err)
		checked := map[string]*types.Package{"unsafe": types.Unsafe}
		for decoder := json.NewDecoder(bytes.NewReader(list)); decoder.More(); {
			var p struct {
				ImportPath, Dir string
				GoFiles         []string
				ImportMap       map[string]string
				Module          struct{ Main bool }
			}
			check(t, decoder.Decode(&p))
			if p.ImportPath == "unsafe" {
				continue
			}
			var files []*ast.File
			for _, name := range p.GoFiles {
				path := filepath.Join(p.Dir, name)
				if parsed[path] == nil {
					parsed[path], err = parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
					check(t, err)
				}
				files = append(files, parsed[path])
			}
			config := types.Config{
				IgnoreFuncBodies: !p.Module.Main, Sizes: types.SizesFor("gc", platform.Arch),
				Error: func(err error) { t.Errorf("%s: %v", platform, err) },
				Importer: importerFunc(func(path string) (*types.Package, error) {
					if vendored, ok := p.ImportMap[path]; ok {
						path = vendored
					}
					return checked[path], nil
				}),
			}
			checked[p.ImportPath], _ = config.Check(p.ImportPath, positions, files, nil) // Error has reported it.
		}
		if checked["github.com/varve-io/varve/services/varve"] == nil {
			t.Errorf("%s: the main package was not checked", platform)
		}
	}
}
