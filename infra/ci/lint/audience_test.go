package lint

import (
	"slices"
	"strings"
	"testing"
)

// forApplications lists the public packages that applications use. The others are public because
// they were released that way.
var forApplications = []string{"sdk", "sdk/batch", "sdk/proto/..."}

// notForApplications is the sentence that the others have in their package doc.
const notForApplications = "Applications do not need this package; they use package sdk."

func TestPublicPackagesNameTheirAudience(t *testing.T) {
	for _, p := range packages(t) {
		name := p.relative()
		if p.Name == "main" || slices.Contains(strings.Split(name, "/"), "internal") {
			continue // Applications cannot import it.
		}
		says := slices.ContainsFunc(written(t, p.Dir, p.GoFiles), func(s source) bool {
			return strings.Contains(strings.Join(strings.Fields(s.ast.Doc.Text()), " "), notForApplications)
		})
		needed := slices.ContainsFunc(forApplications, func(pattern string) bool { return matches(pattern, name) })
		switch {
		case needed && says:
			t.Errorf("%s is listed in forApplications, but its package doc says %q", name, notForApplications)
		case !needed && !says:
			t.Errorf("%s is public: make it internal, list it in forApplications, or add %q to its package doc", name, notForApplications)
		}
	}
}
