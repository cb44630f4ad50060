package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"testing"
)

// mayMatchErrors lists the product's files that may decide by an error's text, each with its reason.
var mayMatchErrors = map[string]string{
	"services/internal/base/record/template.go": "the errors are those of text/template",
	"services/internal/base/record/json.go":     "the errors are those of the JSON decoder",
	"meta/etcdkv/logger.go":                     "Raft reports lost entries only in a log message",
	"meta/etcdkv/refusal.go":                    "etcd flattens the errors of the system",
	"tiering/bucket/s3/verdict.go":              "the errors are those of the AWS SDK",
	"tiering/bucket/buckettest/objects.go":      "it tests the wording",
}

var (
	errorText = regexp.MustCompile(`\.((Get)?Error\(\)|GetMessage\(\)|Message\b)`)
	matching  = regexp.MustCompile(`^(strings|bytes)\.(Contains|HasPrefix|HasSuffix|Cut.*|(Last)?Index|EqualFold)$|\.(MatchString|FindString.*|Sscanf)$`)
)

func TestErrorsAreNotMatchedByText(t *testing.T) {
	found := map[string]bool{}
	for _, p := range packages(t) {
		name := p.relative()
		if within(name, "infra") || within(name, "loadtest") || within(name, "services/internal/test") {
			continue
		}
		for _, s := range written(t, p.Dir, p.GoFiles) {
			file := path.Join(name, s.name)
			for _, at := range textMatchesIn(s) {
				if found[file] = true; mayMatchErrors[file] == "" {
					t.Errorf("%s matches the text of an error: use errors.Is, or a Cause in ErrorDetail between processes", at)
				}
			}
		}
	}
	for file := range mayMatchErrors {
		if !found[file] {
			t.Errorf("%s matches no error's text: remove it from mayMatchErrors", file)
		}
	}
}

// textMatchesIn returns where a file searches the text of an error or compares it with a literal.
func textMatchesIn(s source) (places []string) {
	variables := map[string]bool{} // Those of the current function that hold such a text.
	text := func(e ast.Expr) bool {
		return variables[types.ExprString(e)] || errorText.MatchString(types.ExprString(e))
	}
	words := func(e ast.Expr) bool {
		literal, ok := e.(*ast.BasicLit)
		return ok && literal.Kind == token.STRING && literal.Value != `""`
	}
	ast.Inspect(s.ast, func(n ast.Node) bool {
		var match bool
		switch n := n.(type) {
		case *ast.FuncDecl:
			clear(variables)
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				variables[types.ExprString(n.Lhs[i])] = text(value)
			}
		case *ast.CallExpr:
			match = matching.MatchString(types.ExprString(n.Fun)) && slices.ContainsFunc(n.Args, text)
		case *ast.BinaryExpr:
			match = (n.Op == token.EQL || n.Op == token.NEQ) && (text(n.X) && words(n.Y) || words(n.X) && text(n.Y))
		case *ast.SwitchStmt:
			match = n.Tag != nil && text(n.Tag)
		}
		if match {
			places = append(places, s.at(n))
		}
		return true
	})
	return places
}

func TestTextMatchesAreFound(t *testing.T) {
	for code, want := range map[string]int{
		`strings.Contains(strings.ToLower(err.Error()), full)`: 1,
		`m := d.GetMessage(); strings.HasPrefix(m, "full")`:    1,
		`full.MatchString(f.Message)`:                          1,
		`_ = err.Error() == "full"`:                            1,
		`switch err.Error() {}`:                                1,
		`_ = d.GetMessage() != ""`:                             0,
		`strings.Contains(name, "/"); print(err.Error())`:      0,
	} {
		s, err := parse("p", "p.go", "package p\nfunc f() {"+code+"}")
		if err != nil {
			t.Fatal(err)
		}
		if got := textMatchesIn(s); len(got) != want {
			t.Errorf("%s: found %v, want %d matches", code, got, want)
		}
	}
}
