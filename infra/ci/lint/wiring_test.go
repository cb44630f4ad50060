package lint

import (
	"fmt"
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// wiring matches the constructors of the API and of its protocols.
var wiring = regexp.MustCompile(`^` + regexp.QuoteMeta(module) + `/services/internal/(api|protocol/(connect|kafka|http))\.New$`)

// withoutAPI lists the tests that build a protocol with no API behind it, each with its reason.
var withoutAPI = map[string]string{
	"services/internal/protocol/kafka/reset_test.go": "it only refuses connections on a real socket",
	"services/internal/protocol/kafka/shape_test.go": "it only decodes requests",
}

// withoutBroker is the test that builds an API with no broker behind it, so that any step before the authorization panics.
const withoutBroker = "services/internal/api/facade/authorize_test.go"

// A test that builds these parts itself tests another server than the one that ships.
func TestOnlyNodeBuildsTheAPIAndItsProtocols(t *testing.T) {
	var inNode []string
	for _, p := range packages(t) {
		if !within(p.relative(), "services") { // No other package can import them.
			continue
		}
		for _, s := range written(t, p.Dir, slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles)) {
			for _, use := range usesIn(s, p.ImportPath, wiring) {
				if p.relative() == "services/internal/node" && slices.Contains(p.GoFiles, s.name) {
					inNode = append(inNode, use)
				} else if path.Join(p.relative(), s.name) == withoutBroker {
					continue
				} else if withoutAPI[path.Join(p.relative(), s.name)] == "" || strings.HasSuffix(use, " api.New") {
					t.Errorf("%s: start a server with package nodetest instead", use)
				}
			}
		}
	}
	if len(inNode) != 4 {
		t.Errorf("package node has the uses %q, want one of each of the four constructors", inNode)
	}
}

// usesIn describes the places where a file of the package self uses an imported name that matches,
// or calls a function of its own package that does.
func usesIn(s source, self string, names *regexp.Regexp) (uses []string) {
	imports := map[string]string{}
	for _, spec := range s.ast.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if spec.Name != nil {
			imports[spec.Name.Name] = imported
		} else {
			imports[path.Base(imported)] = imported
		}
	}
	for n := range ast.Preorder(s.ast) {
		name := ""
		switch n := n.(type) {
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok {
				name = imports[x.Name] + "." + n.Sel.Name
			}
		case *ast.CallExpr:
			if f, ok := n.Fun.(*ast.Ident); ok {
				name = self + "." + f.Name
			}
		}
		if names.MatchString(name) {
			uses = append(uses, fmt.Sprintf("%s uses %s", s.at(n), path.Base(name)))
		}
	}
	return uses
}
