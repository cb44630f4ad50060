package catalog

import (
	"slices"
	"strings"
)

// hasGroupScope reports whether a token is restricted to some groups. Its row then has a format level that
// earlier releases refuse, because they would ignore the scope and allow every group.
func (t TokenRow) hasGroupScope() bool {
	return slices.ContainsFunc(t.Scopes, func(scope string) bool { return strings.HasPrefix(scope, "group:") })
}
