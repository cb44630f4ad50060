package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// shardEnds returns the mark at which the snapshot ends each shard, and the snapshot's tombstones.
// A shard that the snapshot did not capture gets the zero id, which stands for its newest mark.
func (p *Plan) shardEnds(ctx context.Context) (ends map[meta.ShardID]tiering.ManifestID, deleted []meta.Tombstone, err error) {
	ends = map[meta.ShardID]tiering.ManifestID{}
	err = p.parts(ctx, func(e catalog.Export) error {
		deleted = append(deleted, e.Tombstones...)
		for _, row := range e.Shards {
			if !row.Base.IsZero() {
				ends[row.ID] = tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}
			}
		}
		return nil
	})
	for _, m := range p.Snapshot.Missing {
		ends[m.Shard] = tiering.ManifestID{}
	}
	return ends, deleted, err
}

// superseded returns a function that reports the manifests that the snapshot's cluster did not take
// over when it was restored itself: those of earlier generations, except the one from which each
// shard continued. A shard that its stream did not have in the snapshot continued from none.
// The function is nil if that cluster was never restored.
func (p *Plan) superseded(ctx context.Context) (func(meta.ShardID, tiering.ManifestID) bool, error) {
	if p.Snapshot == nil || p.Snapshot.ID.Generation == 1 {
		return nil, nil
	}
	own := meta.NewLineage(p.Snapshot.ID.Generation, 0)
	bases := map[meta.ShardID]tiering.ManifestID{}
	counts := shardCounts{}
	err := p.parts(ctx, func(e catalog.Export) error {
		counts.add(e.Streams)
		for _, row := range e.Shards {
			if row.Base.Lineage < own {
				bases[row.ID] = tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}
			}
		}
		return nil
	})
	return func(id meta.ShardID, m tiering.ManifestID) bool {
		from, known := bases[id]
		return (known || counts.exceeds(id)) && m.Lineage < own && m != from
	}, err
}

// parts calls each with every part of the snapshot, if there is one.
func (p *Plan) parts(ctx context.Context, each func(catalog.Export) error) error {
	if p.Snapshot == nil {
		return nil
	}
	for i := range p.Snapshot.Parts {
		b, err := p.store.Part(ctx, p.Snapshot, i)
		if err != nil {
			return err
		}
		e, err := catalog.DecodeExport(b)
		if err == nil {
			err = each(e)
		}
		if err != nil {
			return fmt.Errorf("part %d of snapshot %s: %w", i, p.Snapshot.ID, err)
		}
	}
	return nil
}

// importSnapshots makes the new cluster keep the complete snapshots in the bucket and remove the
// incomplete ones. In a copied bucket all are removed, because they name objects that were not copied.
func (r *restorer) importSnapshots(ctx context.Context, p *Plan) error {
	if r.Copy {
		ids, err := r.target.Store.SnapshotIDs(ctx)
		for _, id := range ids {
			err = errors.Join(err, r.target.Store.HideSnapshot(ctx, id), r.target.Store.RemoveSnapshot(ctx, id))
		}
		return err
	}
	rows, err := p.snapshotRows(ctx)
	if err != nil {
		return err
	}
	return r.target.Catalog.ImportSnapshots(ctx, rows)
}
