package broker

import (
	"context"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/storage/expiry"
)

func newExpiry(b *Broker) *expiry.Service {
	return expiry.New(expiry.Options{
		Catalog: b.opts.Catalog, Clock: &b.expiryClock, Logger: b.opts.Logger, Holder: b.holderOf,
		Deleted: func(ctx context.Context, gone catalog.Deleted, awaited bool) {
			if awaited {
				b.completeDelete(ctx, gone)
			} else {
				b.watch.bury(gone.Tombstone) // Its purge does the rest, together with others.
			}
		},
		Purging: func() int { return b.gc.OpenPurges() },
		Rank: func() (rank int) {
			for _, other := range b.registry.All() {
				if other.ID < b.self.Broker {
					rank++
				}
			}
			return rank
		},
	})
}

// Expiry renews and deletes the streams that have a TTL or a time of expiry.
func (c *components) Expiry() *expiry.Service { return c.expiry }
