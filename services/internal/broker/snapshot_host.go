package broker

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/tiering"
)

// snapshotHost implements [snapshot.Host].
type snapshotHost struct{ b *Broker }

func (h snapshotHost) Lead(ctx context.Context, id meta.ShardID) (snapshot.Shard, error) {
	s, err := h.b.shard(ctx, id)
	if err == nil {
		err = s.lead(ctx)
	}
	if err != nil {
		return nil, h.b.named(err)
	}
	return snapshotShard{s}, nil
}

func (h snapshotHost) NewestManifest(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error) {
	if _, err := h.b.publishedRoot(ctx); err != nil {
		return nil, err
	}
	return h.b.archiver.CompleteNewest(ctx, row)
}

func (h snapshotHost) CreateStream(ctx context.Context, req catalog.CreateStream) (catalog.StreamRow, error) {
	row, err := h.b.streams.Create(ctx, req)
	if err == nil && req.Replace != 0 {
		old := catalog.StreamRow{Name: req.Name, Incarnation: req.Replace}
		h.b.completeDelete(ctx, catalog.Deleted{Stream: old, Tombstone: meta.Tombstone{Stream: req.Name, Through: req.Replace}})
	}
	return row, err
}

func (h snapshotHost) DeleteStream(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation) error {
	_, _, err := h.b.Delete(ctx, name, incarnation)
	return err
}

func (h snapshotHost) RenewTTL(ctx context.Context, row catalog.StreamRow) error {
	return h.b.expiry.Use(ctx, &row)
}

func (h snapshotHost) FindBroker(id meta.BrokerID) (catalog.BrokerRow, bool) {
	return h.b.registry.Find(id)
}

func (h snapshotHost) CutTransactions(ctx context.Context, id meta.SnapshotID) (snapshot.Cuts, error) {
	if o := h.b.observer.Load(); o != nil {
		return (*o).CutTransactions(ctx, id)
	}
	_, err := h.b.opts.Catalog.Stream(ctx, meta.InternalStream(transaction.LogName))
	if errors.Is(err, meta.ErrNotFound) {
		return nil, nil
	}
	return nil, cmp.Or(err, errors.New("the broker is still starting"))
}

func (h snapshotHost) CleanSoon() { h.b.purgeSoon() }

// snapshotShard implements [snapshot.Shard].
type snapshotShard struct{ s *shard }

func (r snapshotShard) Flush(ctx context.Context) (meta.LSN, error) {
	committed, err := r.s.archive.Flush(ctx)
	// A follower can learn that entries are archived before it learns which manifest has them.
	if err == nil && !r.s.serving.Load() {
		err = meta.Errorf(meta.ErrUnavailable, "shard %s: its leader changed while it was captured", r.s.id)
	}
	return committed, err
}

func (r snapshotShard) ConfirmedManifest(ctx context.Context) (*tiering.Manifest, error) {
	return r.s.archive.ConfirmedManifest(ctx)
}

func (r snapshotShard) Cut() (*tiering.Manifest, meta.SnapshotID) { return r.s.archive.CutManifest() }

func (r snapshotShard) Lineage() meta.Lineage {
	lineage, _ := r.s.lineage() // An ended shard keeps its lineage.
	return lineage
}
