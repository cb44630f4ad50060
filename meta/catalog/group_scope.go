package catalog

import (
	"context"
	"slices"
	"strings"
)

// hasGroupScope reports whether a token is restricted to some groups. Its row then has a format level that
// earlier releases refuse, because they would ignore the scope and allow every group.
func (t TokenRow) hasGroupScope() bool {
	return slices.ContainsFunc(t.Scopes, func(scope string) bool { return strings.HasPrefix(scope, "group:") })
}

// checkToken checks a row against the finalized features.
func (c *Catalog) checkToken(ctx context.Context, t TokenRow) error {
	if !t.hasGroupScope() {
		return nil
	}
	return c.Require(ctx, FeatureGroupScopes, "a token with a group scope")
}
