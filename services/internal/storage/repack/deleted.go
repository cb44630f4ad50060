package repack

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// incarnation names one creation of a stream.
type incarnation struct {
	stream meta.StreamName
	number meta.Incarnation
}

func incarnationOf(id meta.ShardID) incarnation { return incarnation{id.Stream, id.Incarnation} }

func noted(p catalog.PackPurge) incarnation { return incarnation{p.Stream, p.Incarnation} }

func (id incarnation) purge() catalog.Purge {
	return catalog.Purge{Stream: id.stream, Incarnation: id.number}
}

func (id incarnation) tombstone() meta.Tombstone {
	return meta.Tombstone{Stream: id.stream, Through: id.number}
}

func (c *Compactor) hash(id incarnation) uint64 { return maphash.Comparable(c.seed, id) }

// deletion is what a round knows about an incarnation that has slices and a tombstone.
type deletion struct {
	proven       bool // the bucket has the tombstone
	noted, whole bool // it has a note, and that overrides snapshots
	pinned       bool // a snapshot names it

	held             bool // the next index has slices of it
	waiting          bool // some of those are not needed
	foreign, damaged bool // see [plan.Purging]
}

// fate returns the fate of one of the incarnation's shards.
func (d deletion) fate(mayBePinned bool) plan.Fate {
	switch {
	case !d.proven:
		return plan.Live
	case d.whole:
		return plan.Purged
	case !d.noted && !mayBePinned:
		// The slice may have arrived after a purge that was urgent. No snapshot is overridden.
		return plan.Purged
	}
	return plan.Deleted
}

// findDeleted returns the deleted incarnations among sorted shards, and adds them to the round's table.
func (r *round) findDeleted(ctx context.Context, shards []meta.ShardID, pins map[meta.ShardID][]plan.Pin) (map[incarnation]deletion, error) {
	through, err := r.deletedThrough(ctx, shards)
	if err != nil {
		return nil, err
	}
	var covered []catalog.Purge
	var unknown []incarnation
	for i, shard := range shards {
		if id := incarnationOf(shard); id.number <= through[id.stream] && (i == 0 || id != incarnationOf(shards[i-1])) {
			covered = append(covered, id.purge())
			if !r.purges.deleted.find(r.hash(id)).proven {
				unknown = append(unknown, id)
			}
		}
	}
	if len(covered) == 0 {
		return nil, nil
	}
	notes, err := r.opts.Catalog.PackPurges().Find(ctx, covered)
	if err != nil {
		return nil, err
	}
	deleted, pinned := make(map[incarnation]deletion, len(covered)), pinnedIn(pins)
	for _, note := range notes {
		deleted[noted(note)] = deletion{noted: true, whole: note.Whole}
	}
	if tombstone.Batched(len(unknown)) { // A note is written only after its tombstone.
		unknown = slices.DeleteFunc(unknown, func(id incarnation) bool { return deleted[id].noted })
	}
	unproven, err := r.proveTombstones(ctx, unknown)
	if err != nil {
		return nil, err
	}
	r.unproven = r.unproven || len(unproven) > 0
	for _, p := range covered {
		id := incarnation{p.Stream, p.Incarnation}
		d := deleted[id]
		d.proven, d.pinned = !unproven[id], pinned[id]
		deleted[id] = d
		r.deleted.add(r.hash(id), d)
	}
	return deleted, nil
}

func pinnedIn(pins map[meta.ShardID][]plan.Pin) map[incarnation]bool {
	pinned := make(map[incarnation]bool, len(pins))
	for id := range pins {
		pinned[incarnationOf(id)] = true
	}
	return pinned
}

// deletedThrough returns the last deleted incarnation of the names of some shards.
func (r *round) deletedThrough(ctx context.Context, shards []meta.ShardID) (map[meta.StreamName]meta.Incarnation, error) {
	tombstones, err := r.opts.Catalog.Tombstones().Find(ctx, streamsOf(shards))
	through := make(map[meta.StreamName]meta.Incarnation, len(tombstones))
	for _, t := range tombstones {
		through[t.Stream] = t.Through
	}
	return through, err
}

// proveTombstones makes sure that the bucket has the tombstones of the given incarnations, and returns those for
// which that failed. Without one, a restore would bring the stream back with whatever slices are left.
func (r *round) proveTombstones(ctx context.Context, ids []incarnation) (unproven map[incarnation]bool, _ error) {
	size := 1
	if tombstone.Batched(len(ids)) {
		size = len(ids)
	}
	batches := slices.Collect(slices.Chunk(ids, size))
	failures := make([]error, len(batches))
	if err := forEach(ctx, parallel, len(batches), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, tombstoneTimeout)
		defer cancel()
		var tombstones []meta.Tombstone
		for _, id := range batches[i] {
			tombstones = append(tombstones, id.tombstone())
		}
		failures[i] = tombstone.Secure(ctx, r.opts.Store, tombstones, false)
	}); err != nil {
		return nil, err
	}
	unproven = map[incarnation]bool{}
	for i, err := range failures {
		if err != nil {
			for _, id := range batches[i] {
				unproven[id] = true
			}
			r.report.failed(opTombstone, fmt.Errorf("stream %s: %w", batches[i][0].stream, err))
		}
	}
	return unproven, nil
}
