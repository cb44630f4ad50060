package broker

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/snapshot"
	"github.com/varve-io/varve/tiering"
)

// Captured is a shard in a snapshot. Package servicetest has this name in its signatures.
type Captured = snapshot.Captured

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
	return h.b.archiver.Newest(ctx, row)
}

func (h snapshotHost) CreateStream(ctx context.Context, req catalog.CreateStream) (catalog.StreamRow, error) {
	return h.b.streams.Create(ctx, req)
}

func (h snapshotHost) DeleteStream(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation) error {
	_, _, err := h.b.Delete(ctx, name, incarnation)
	return err
}

func (h snapshotHost) FindBroker(id meta.BrokerID) (catalog.BrokerRow, bool) {
	return h.b.registry.Find(id)
}

func (h snapshotHost) CleanSoon() { h.b.purgeSoon() }

// snapshotShard implements [snapshot.Shard].
type snapshotShard struct{ s *shard }

func (r snapshotShard) Flush(ctx context.Context) (meta.LSN, error) { return r.s.archive.Flush(ctx) }

func (r snapshotShard) ConfirmedManifest(ctx context.Context) (*tiering.Manifest, error) {
	return r.s.archive.ConfirmedManifest(ctx)
}

func (r snapshotShard) Lineage() meta.Lineage {
	lineage, _ := r.s.lineage() // An ended shard keeps its lineage.
	return lineage
}
