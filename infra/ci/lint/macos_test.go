package lint

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A buildUnit is a package of `go list -test`, or its variant for one test binary.
type buildUnit struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string

	checked map[string]*types.Package // All units so far, by ImportPath.
}

// Import implements [types.Importer]. The go command lists a unit after its imports.
func (u *buildUnit) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	if p := u.checked[cmp.Or(u.ImportMap[path], path)]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("the go command has not listed %s", path)
}

// typeCheck reports the errors in the module's own units. Of the others it needs only the declarations.
func (u *buildUnit) typeCheck(t *testing.T, positions *token.FileSet) {
	path, _, _ := strings.Cut(u.ImportPath, " ")
	own := strings.HasPrefix(path, module+"/")
	var syntax []*ast.File
	for _, name := range u.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(u.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		syntax = append(syntax, file)
	}
	config := types.Config{Importer: u, IgnoreFuncBodies: !own, Error: func(err error) {
		if own {
			t.Errorf("on macOS: %v; code for Linux alone belongs in a file that ends with _linux.go or _linux_test.go", err)
		}
	}}
	u.checked[u.ImportPath], _ = config.Check(path, positions, syntax, nil) // Error has got every error.
}

// One package that does not compile stops all of `make test`. A check of the types takes seconds, where a
// build for another platform would compile every dependency again.
func TestEveryTestCompilesForMacOS(t *testing.T) {
	t.Parallel()
	command := exec.Command("go", "list", "-buildvcs=false", "-test", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap", "./...")
	command.Dir = root(t)
	command.Env = append(command.Environ(), "GOOS=darwin", "GOARCH=arm64", "CGO_ENABLED=0")
	command.Stderr = t.Output()
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	checked, positions := map[string]*types.Package{}, token.NewFileSet()
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		unit := buildUnit{checked: checked}
		if err := list.Decode(&unit); err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(unit.ImportPath, ".test") { // Its main function is generated.
			unit.typeCheck(t, positions)
		}
	}
}
