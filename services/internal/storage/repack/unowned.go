package repack

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// countUnowned reports the shards that have neither a row nor a tombstone. Their slices are kept.
func (r *round) countUnowned(ctx context.Context, index []*pack.Entry) error {
	shards := slices.DeleteFunc(slices.Clone(index), func(e *pack.Entry) bool { return e.IsCut() || r.purges.deleted[incarnationOf(e.Shard)] })
	unowned, err := r.withoutRows(ctx, slices.CompactFunc(shards, func(a, b *pack.Entry) bool { return a.Shard == b.Shard }))
	if err != nil {
		return err
	}
	if len(unowned) > 0 {
		// Streams may have been deleted during the round. One transaction replaces a stream's rows
		// with its tombstone, so the tombstones are read after the rows.
		settings, err := r.opts.Catalog.Settings(ctx)
		if err != nil {
			return err
		}
		through := deletedThrough(settings.Tombstones)
		unowned = slices.DeleteFunc(unowned, func(id meta.ShardID) bool { return id.Incarnation <= through[id.Stream] })
	}
	r.report.unowned.Set(float64(len(unowned)))
	if len(unowned) > 0 {
		r.opts.Logger.Warn("packs hold records of shards that the catalog does not know, such as streams that a restore left out; they are kept",
			"shards", len(unowned), "first", unowned[0].String())
	}
	return nil
}

// withoutRows takes one entry of each shard, in order, and returns the shards that the catalog lacks.
func (r *round) withoutRows(ctx context.Context, shards []*pack.Entry) (missing []meta.ShardID, err error) {
	owned := make([]bool, len(shards))
	for after, left := (*meta.ShardID)(nil), len(shards); left > 0; {
		rows, _, more, err := r.opts.Catalog.AllShards(ctx, after, 0, 0)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			if i, found := slices.BinarySearchFunc(shards, row.ID, func(e *pack.Entry, id meta.ShardID) int { return e.Shard.Compare(id) }); found {
				owned[i], left = true, left-1
			}
		}
		if !more {
			break
		}
		after = &rows[len(rows)-1].ID
	}
	for i, e := range shards {
		if !owned[i] {
			missing = append(missing, e.Shard)
		}
	}
	return missing, nil
}
