package streamcache

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// pageTimeout bounds the read of one page, because background work has no deadline of its own.
const pageTimeout = 30 * time.Second

// Each reads one stream from the catalog, or without a name all of a namespace, or with the zero scope
// all. It stops at the first error of visit. It does not use or fill the cache.
func (c *Cache) Each(ctx context.Context, scope meta.StreamName, visit func(*Stream) error) error {
	var ns catalog.NamespaceRow
	for after, more := (meta.StreamName{}), true; more; {
		var rows []catalog.StreamRow
		var err error
		if rows, more, err = c.page(ctx, scope, after); err != nil {
			return err
		}
		for _, row := range rows {
			after = row.Name
			if ns.Name != row.Name.Namespace {
				if ns, err = c.opts.Catalog.Namespace(ctx, row.Name.Namespace); err != nil {
					return err
				}
			}
			if err := visit(new(c.Effective(row, ns.Config))); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Cache) page(ctx context.Context, scope, after meta.StreamName) (_ []catalog.StreamRow, more bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	switch {
	case scope.Namespace == "":
		return c.opts.Catalog.Streams().ListAll(ctx, "", after, 0)
	case scope.Name == "":
		return c.opts.Catalog.Streams().ListAll(ctx, scope.Namespace+"/", after, 0)
	}
	row, err := c.opts.Catalog.Stream(ctx, scope)
	if errors.Is(err, meta.ErrNotFound) {
		return nil, false, nil
	}
	return []catalog.StreamRow{row}, false, err
}
