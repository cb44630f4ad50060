package broker

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/storage/repack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// collectionsPerCompaction is how many rounds of garbage collection pass between two of the compactor.
const collectionsPerCompaction = 10

func newCompactor(b *Broker) *repack.Compactor {
	o, host := &b.opts, compactorHost{b}
	return repack.New(repack.Options{
		Catalog: o.Catalog, Store: o.Store, Elected: host.elected, Pins: host.pins, Interval: collectionsPerCompaction * o.Purge,
		Now: o.Now, Logger: o.Logger, Defaults: o.Defaults, Metrics: o.Metrics, KeepStates: b.clusterRestoreWindow,
	})
}

// Compactor returns the part of the broker that indexes, rewrites and deletes packs.
func (c *components) Compactor() *repack.Compactor { return c.compactor }

// compactorHost is the broker as the compactor sees it.
type compactorHost struct{ b *Broker }

func (h compactorHost) elected(ctx context.Context) (bool, error) {
	controller, err := h.b.opts.Catalog.Elections().Controller(ctx)
	return controller == h.b.self.Broker, err
}

func (h compactorHost) pins(ctx context.Context, snapshots []catalog.SnapshotRow, streams []meta.StreamName) (map[meta.ShardID][]plan.Pin, error) {
	pins, err := h.b.snapshots.StreamPins(ctx, snapshots, streams)
	if errors.Is(err, snapshot.ErrDeleting) {
		return nil, repack.ErrWait
	}
	return pins, err
}
