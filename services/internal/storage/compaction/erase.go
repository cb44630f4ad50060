package compaction

import (
	"context"
	"hash/maphash"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/tiering"
)

// This file removes the copies of purged streams from the archive of a feed. A feed is never compacted by key, so
// its manifest has no null values to track. Its only element of [entry.Compaction.Deletes] says when the last
// erasure began instead.

const (
	// purgeMargin is how long after a purge an erasure must begin to count for it. It covers the differences between
	// the brokers' clocks, and between the times at which they learn of the purge.
	purgeMargin = 10 * time.Minute
	// eraseSpacing is the least time between two erasures of a shard, because each reads its whole archive.
	eraseSpacing = 6 * time.Hour
)

// ErasureDue returns when a feed's shard needs an erasure, or 0 if it needs none. Its manifest may be nil.
// FirstPurge returns the time of the first purge after a time, or 0.
func ErasureDue(m *tiering.Manifest, firstPurge func(after meta.Micros) meta.Micros) meta.Micros {
	var last meta.Micros
	if m != nil {
		for _, d := range stateOf(m).Deletes {
			last = d.Since
		}
	}
	margin := meta.Micros(purgeMargin.Microseconds())
	purged := firstPurge(last - margin)
	if purged == 0 {
		return 0
	}
	return max(purged+margin, last+meta.Micros(eraseSpacing.Microseconds()))
}

// Erase removes the records of a manifest that purged selects, and keeps all others. That function must have been
// made after the time began, and must not change its answers.
func (j *Job) Erase(ctx context.Context, m *tiering.Manifest, purged func(*batch.View) bool, began meta.Micros) error {
	// The compactor of packs judges by the manifest before the newest, so the goal gets a mark of its own.
	state := stateOf(m)
	state.Goal = m.NextOffset
	m, err := j.Commit(ctx, []Change{{State: state}})
	if err != nil {
		return err
	}
	if m, err = j.unpack(ctx, m, state.Goal); err != nil {
		return err
	}
	lists, err := j.Store.SegmentLists(ctx, m)
	if err != nil {
		return err
	}
	p := &pass{Job: j, manifest: m, state: stateOf(m), seed: maphash.MakeSeed()}
	end := p.state.Goal
	p.filter = filter{start: m.StartOffset, end: end, purged: purged}
	for _, list := range lists {
		if err := p.compact(ctx, list); err != nil {
			return err
		}
	}
	done := entry.Compaction{Clean: end, Goal: end, Records: p.records, Last: p.last, Deletes: []entry.Deletes{{Below: end, Since: began}}}
	_, err = j.Commit(ctx, []Change{{State: done}})
	return err
}

// Split yields the records of a feed's batch that keep accepts, as batches without gaps. It yields the batch itself
// if keep accepts all. It may ask twice about a record, and reports whether yield wants more.
func Split(codec *batch.Codec, e entry.Entry, keep func(*batch.View) bool, yield func(entry.Entry) bool) (more bool, err error) {
	return split(codec, nil, e, keep, yield) // A feed's batches are not compressed.
}
