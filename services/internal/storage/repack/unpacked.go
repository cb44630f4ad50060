package repack

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// compactionChanged is in the row of a stream whose records may have moved from packs into segments. Decoding
// every slice's row would take too long.
const compactionChanged = `"compaction_changed":true`

// feedConfig is in the row of a feed, whose records move when purged copies are erased.
const feedConfig = `"feed":{`

// mayBeUnpacked reports whether the encoded row is that of a stream whose records can move from packs into segments.
func mayBeUnpacked(row []byte) bool {
	return bytes.Contains(row, []byte(compactionChanged)) || bytes.Contains(row, []byte(feedConfig))
}

// dropUnpacked reduces to its header each slice whose records package compaction has moved into a segment.
// Otherwise replaced, deleted and purged values would stay in the bucket.
func (r *round) dropUnpacked(ctx context.Context, in *plan.Input) error {
	changed := map[meta.ShardID][]*pack.Entry{}
	eachEntry(in, func(e *pack.Entry) {
		if mayBeUnpacked(e.Row) && in.Fate(e.Shard) == plan.Live {
			changed[e.Shard] = nil
			r.deletes.noteMoved(e.Shard)
		}
	})
	if len(changed) == 0 || in.Frozen {
		return nil
	}
	eachEntry(in, func(e *pack.Entry) {
		if list, ok := changed[e.Shard]; ok && len(e.Blocks) > 0 && !r.foreign(e.Pack) {
			changed[e.Shard] = append(list, e)
		}
	})
	shards := slices.SortedFunc(maps.Keys(changed), meta.ShardID.Compare)
	unpacked, failures := make([][]*pack.Entry, len(shards)), make([]error, len(shards))
	if err := forEach(ctx, parallel, len(shards), func(i int) { unpacked[i], failures[i] = r.unpacked(ctx, changed[shards[i]], in) }); err != nil {
		return err
	}
	for i, id := range shards {
		if err := failures[i]; err != nil { // Its slices stay, and the other shards must not wait for it.
			r.report.failed(opRound, fmt.Errorf("shard %s keeps its slices: %w", id, err))
		}
		for _, e := range unpacked[i] {
			r.reduced[place{e.Pack, e.At}] = *e
		}
	}
	r.reduce(in)
	return nil
}

// reduce applies the decisions of dropUnpacked and dropRepaired to a window.
func (r *round) reduce(in *plan.Input) {
	if len(r.reduced)+len(r.repaired) == 0 {
		return
	}
	in.Index = slices.Clone(in.Index)
	eachEntry(in, func(e *pack.Entry) {
		if _, ok := r.reduced[place{e.Pack, e.At}]; ok || r.repaired[place{e.Pack, e.At}] {
			*e, r.retired[e.Pack] = e.HeaderOnly(), true
		}
	})
}

// place identifies a slice.
type place struct {
	pack pack.Key
	at   int64
}

// keepUnrewritten puts the whole entries back for the packs that stay, so that a later round tries again.
func (r *round) keepUnrewritten(entries []*pack.Entry) {
	if len(r.reduced) == 0 {
		return
	}
	for i, e := range entries {
		if whole, ok := r.reduced[place{e.Pack, e.At}]; ok {
			entries[i] = new(whole)
		}
	}
}

func eachEntry(in *plan.Input, visit func(*pack.Entry)) {
	for _, entries := range [][]pack.Entry{in.Index, in.Found} {
		for i := range entries {
			visit(&entries[i])
		}
	}
}

// unpacked returns those slices of one shard that neither it nor a snapshot needs any more.
func (r *round) unpacked(ctx context.Context, entries []*pack.Entry, in *plan.Input) ([]*pack.Entry, error) {
	if len(entries) == 0 {
		return nil, nil
	}
	row, err := r.opts.Catalog.Shard(ctx, entries[0].Shard)
	if errors.Is(err, meta.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	m, err := r.opts.Store.Newest(ctx, row.ID, row.Lineage, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
	// The newest manifest may not be confirmed yet, so a snapshot may still name the one before it. A
	// derived one proves that the manifest under it is confirmed.
	if err == nil && m != nil && !m.Derived {
		m, err = r.opts.Store.LoadStored(ctx, row.ID, m.Parent)
	}
	if err != nil || m == nil || m.Compaction == nil {
		return nil, nil // The slices stay, and a later round looks again.
	}
	entries = slices.DeleteFunc(entries, func(e *pack.Entry) bool { return e.NextOffset > m.Compaction.Goal || uses(m, e) })
	if len(entries) == 0 {
		return nil, nil
	}
	needOf, err := r.needsOf(ctx, row.ID, in)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(entries, func(e *pack.Entry) bool { return needOf(e) != notNeeded }), nil
}
