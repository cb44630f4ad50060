package lint

import (
	"fmt"
	"go/ast"
	"slices"
	"testing"
)

// A twin is a field of a struct called Twins: it switches one rule off, so that a
// test can show that the rule is needed. It is read at one place, or it would switch
// more than one rule, and some test sets it.
func TestTwinsAreReadOnceAndUsed(t *testing.T) {
	var all []pkg
	used := map[string]bool{}
	for _, p := range packages(t) {
		all = append(all, p)
		for _, s := range written(t, p.Dir, slices.Concat(p.TestGoFiles, p.XTestGoFiles)) {
			for name := range mentions(s) {
				used[name] = true
			}
		}
	}
	found := 0
	for _, p := range all {
		sources := written(t, p.Dir, p.GoFiles)
		found += len(twins(sources))
		for _, complaint := range twinComplaints(sources, used) {
			t.Errorf("%s: %s", p.relative(), complaint)
		}
	}
	if found < 20 {
		t.Errorf("only %d twins were found: they are not where this test looks", found)
	}
}

// twins lists the fields of a package's struct Twins.
func twins(sources []source) (names []string) {
	for _, s := range sources {
		ast.Inspect(s.ast, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok || spec.Name.Name != "Twins" {
				return true
			}
			if fields, ok := spec.Type.(*ast.StructType); ok {
				for _, f := range fields.Fields.List {
					for _, name := range f.Names {
						names = append(names, name.Name)
					}
				}
			}
			return false
		})
	}
	return names
}

// mentions counts the fields that a file selects or sets by name.
func mentions(s source) map[string]int {
	counts := map[string]int{}
	ast.Inspect(s.ast, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			counts[n.Sel.Name]++
		case *ast.KeyValueExpr:
			if key, ok := n.Key.(*ast.Ident); ok {
				counts[key.Name]++
			}
		}
		return true
	})
	return counts
}

func twinComplaints(sources []source, used map[string]bool) (all []string) {
	reads := map[string]int{}
	for _, s := range sources {
		for name, n := range mentions(s) {
			reads[name] += n
		}
	}
	for _, name := range twins(sources) {
		if reads[name] != 1 {
			all = append(all, fmt.Sprintf("the twin %s is read at %d places, want one", name, reads[name]))
		}
		if !used[name] {
			all = append(all, fmt.Sprintf("no test uses the twin %s", name))
		}
	}
	return all
}

func TestTheRuleRefusesBadTwins(t *testing.T) {
	const code = "package p\n\ntype Twins struct{ A, B, C bool }\n\nfunc f(t Twins) bool { return t.A || t.B || t.C || t.C }\n"
	s, err := parse("dir", "file.go", code)
	if err != nil {
		t.Fatal(err)
	}
	got := twinComplaints([]source{s}, map[string]bool{"A": true, "C": true})
	if want := []string{"no test uses the twin B", "the twin C is read at 2 places, want one"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
