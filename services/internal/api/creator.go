package api

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta/catalog"
)

// Creator returns whom a push or a feed names as its creator, so that the revocation of a token can find it. It is
// empty while the cluster cannot store that.
func (c *Core) Creator(ctx context.Context, by Caller) (string, error) {
	creator, err := c.Authority.Creator(ctx, by.Principal)
	if creator == "" {
		return "", err
	}
	err = c.Catalog.Require(ctx, catalog.FeatureSafeDefaults, "the creator of a push or a feed")
	if _, old := errors.AsType[*catalog.NotFinalized](err); old {
		return "", nil
	}
	return creator, err
}
