package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// cut is where the snapshot has each shard end. One that it did not capture is taken as
// far as the bucket has it.
func (f *findings) cut(ctx context.Context) (func(meta.ShardID) (tiering.ManifestID, bool), error) {
	ends := map[meta.ShardID]tiering.ManifestID{}
	err := f.parts(ctx, func(e catalog.Export) error {
		for _, row := range e.Shards {
			if !row.Base.IsZero() {
				ends[row.ID] = tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}
			}
		}
		return nil
	})
	for _, m := range f.snap.Missing {
		ends[m.Shard] = tiering.ManifestID{}
	}
	return func(id meta.ShardID) (tiering.ManifestID, bool) {
		end, ok := ends[id]
		return end, ok
	}, err
}

// left says what the snapshot's cluster left behind, where it was restored itself: all of
// the lineages before its own but what it had each shard go on from. It is nil when there is
// nothing.
func (f *findings) left(ctx context.Context) (func(meta.ShardID, tiering.ManifestID) bool, error) {
	if f.snap == nil || f.snap.ID.Generation == 1 {
		return nil, nil
	}
	own := meta.NewLineage(f.snap.ID.Generation, 0)
	begun := map[meta.ShardID]tiering.ManifestID{}
	err := f.parts(ctx, func(e catalog.Export) error {
		for _, row := range e.Shards {
			if row.Base.Lineage < own {
				begun[row.ID] = tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark}
			}
		}
		return nil
	})
	return func(id meta.ShardID, m tiering.ManifestID) bool {
		from, known := begun[id]
		return known && m.Lineage < own && m != from
	}, err
}

func (f *findings) parts(ctx context.Context, each func(catalog.Export) error) error {
	if f.snap == nil {
		return nil
	}
	for i := range f.snap.Parts {
		b, err := f.store.Part(ctx, f.snap, i)
		if err != nil {
			return err
		}
		e, err := catalog.DecodeExport(b)
		if err == nil {
			err = each(e)
		}
		if err != nil {
			return fmt.Errorf("part %d of snapshot %s: %w", i, f.snap.ID, err)
		}
	}
	return nil
}

// snapshots has the new cluster keep all snapshots in the bucket, and remove what is left of
// others. In a copied bucket they would name what was not copied: there all go.
func (r *restoring) snapshots(ctx context.Context, n *node, f *findings) error {
	if r.source != nil {
		ids, err := n.store.SnapshotIDs(ctx)
		for _, id := range ids {
			err = errors.Join(err, n.store.HideSnapshot(ctx, id), n.store.RemoveSnapshot(ctx, id))
		}
		return err
	}
	rows, err := f.snapshotRows(ctx)
	if err != nil {
		return err
	}
	return n.catalog.ImportSnapshots(ctx, rows)
}
