package broker

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// Each type owns its lock: a function may use x.mu only if x is its own receiver.
func TestOnlyItsOwnMethodsUseATypesLock(t *testing.T) {
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	files, uses := token.NewFileSet(), 0
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			receiver := ""
			if fn.Recv != nil && len(fn.Recv.List[0].Names) == 1 {
				receiver = fn.Recv.List[0].Names[0].Name
			}
			ast.Inspect(fn, func(n ast.Node) bool {
				if field, ok := n.(*ast.SelectorExpr); ok && field.Sel.Name == "mu" {
					uses++
					if owner, ok := field.X.(*ast.Ident); !ok || owner.Name != receiver {
						t.Errorf("%s: %s uses the lock of another value: move that into a method of the lock's type", files.Position(field.Pos()), fn.Name)
					}
				}
				return true
			})
		}
	}
	if uses == 0 {
		t.Error("no use of a lock was found, want some: has the field been renamed?")
	}
}
