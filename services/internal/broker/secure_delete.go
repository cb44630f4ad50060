package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// SecureDeleted returns nil once the bucket has the tombstone of a name, or if the name has none.
func (b *Broker) SecureDeleted(ctx context.Context, n meta.StreamName) error {
	t, err := b.opts.Catalog.Tombstones().Get(ctx, n)
	if err != nil {
		return err
	}
	if t.Through == 0 { // A tombstone leaves the catalog only after the bucket has it.
		return nil
	}
	open, _, err := b.opts.Catalog.Purges().State(ctx, n, t.Through)
	if err != nil {
		return err
	}
	if !open { // A purge stores the tombstone first.
		return nil
	}
	return b.tombstones.Write(ctx, t)
}
