package repack

import (
	"context"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// unowned counts the shards that have neither a row nor a tombstone. Their slices are kept.
type unowned struct {
	shards int
	first  meta.ShardID
}

// countUnowned adds the unowned shards of a window.
func (r *round) countUnowned(ctx context.Context, in *plan.Input) error {
	live := map[meta.ShardID]bool{}
	eachEntry(in, func(e *pack.Entry) {
		if !e.IsCut() && in.Fate(e.Shard) == plan.Live {
			live[e.Shard] = true
		}
	})
	rows, err := r.opts.Catalog.FindShards(ctx, slices.Collect(maps.Keys(live)))
	if err != nil {
		return err
	}
	for i := range rows {
		delete(live, rows[i].ID)
	}
	// Streams may have been deleted during the round. One transaction replaces a stream's rows
	// with its tombstone, so the tombstones are read after the rows.
	missing := slices.SortedFunc(maps.Keys(live), meta.ShardID.Compare)
	through, err := r.deletedThrough(ctx, missing)
	missing = slices.DeleteFunc(missing, func(id meta.ShardID) bool { return id.Incarnation <= through[id.Stream] })
	if r.unowned.shards == 0 && len(missing) > 0 {
		r.unowned.first = missing[0]
	}
	r.unowned.shards += len(missing)
	return err
}

func (r *round) reportUnowned() {
	r.report.unowned.Set(float64(r.unowned.shards))
	if r.unowned.shards > 0 {
		r.opts.Logger.Warn("packs hold records of shards that the catalog does not know, such as streams that a restore left out; they are kept",
			"shards", r.unowned.shards, "first", r.unowned.first.String())
	}
}
