package repack

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// unowned counts the shards that have neither a row nor a tombstone. Their slices are kept.
type unowned struct {
	shards int
	first  meta.StreamName
	// waiting has one element for each shard whose tombstone may have been folded.
	waiting []meta.Tombstone
}

// countUnowned adds the unowned shards of a window: all in an audit, and otherwise those in packs that turn up late.
func (r *round) countUnowned(ctx context.Context, in plan.Input, audit bool) error {
	if !audit {
		in.Index = nil
	}
	live, late := map[meta.ShardID]bool{}, r.now-meta.Micros(r.opts.Store.Grace().Microseconds())
	eachEntry(&in, func(e *pack.Entry) {
		usual := !audit && e.Pack.Kind == pack.Uploaded && meta.Micros(e.Pack.Number) > late
		if !usual && !e.IsCut() && in.Fate(e.Shard) == plan.Live {
			live[e.Shard] = true
		}
	})
	rows, err := r.opts.Catalog.Shards().Find(ctx, slices.Collect(maps.Keys(live)))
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
	if err != nil {
		return err
	}
	for _, id := range missing {
		if id.Incarnation > through[id.Stream] {
			r.unowned.waiting = append(r.unowned.waiting, incarnationOf(id).tombstone())
		}
	}
	if len(r.unowned.waiting) >= r.sizes.found {
		r.unfold(ctx)
	}
	return nil
}

// unfold counts the waiting shards, except those that a folded tombstone covers. They get their row back, so that
// the next round removes their slices.
func (r *round) unfold(ctx context.Context) {
	u := &r.unowned
	if len(u.waiting) == 0 {
		return
	}
	found, err := tombstone.Find(ctx, r.opts.Catalog, r.opts.Store, u.waiting)
	deleted := map[meta.Tombstone]bool{}
	for _, t := range found {
		deleted[t], r.again, r.unproven = true, true, true
		note := catalog.Purge{Stream: t.Stream, Incarnation: t.Through} // It keeps the row from being folded again.
		err = cmp.Or(err, r.opts.Catalog.PackPurges().Note(ctx, note), r.opts.Catalog.Tombstones().Raise(ctx, t))
	}
	if err != nil {
		r.report.failed(opTombstone, err)
	}
	for _, t := range u.waiting {
		if !deleted[t] {
			u.shards, u.first = u.shards+1, cmp.Or(u.first, t.Stream)
		}
	}
	u.waiting = nil
}

func (r *round) reportUnowned() {
	r.report.unowned.Set(float64(r.unowned.shards))
	if r.unowned.shards > 0 {
		r.opts.Logger.Warn("packs hold records of shards that the catalog does not know, such as streams that a restore left out; they are kept",
			"shards", r.unowned.shards, "first", r.unowned.first.String())
	}
}
