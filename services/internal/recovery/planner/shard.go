package planner

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/transaction/participant"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// Shard is a shard of a plan. Its mark is 0 if it continues without an archive.
type Shard struct {
	tiering.PastShard
	// Captured is its base in the plan's snapshot, or nil.
	Captured *catalog.Base
	// Unreadable counts the offsets whose objects are missing or damaged.
	Unreadable uint64
	// FromLogs counts the records that come from surviving logs.
	FromLogs uint64

	id     meta.ShardID
	stream *stream

	manifests   []tiering.ManifestID // as listed
	lastSegment tiering.ManifestID   // the lineage and the first LSN of its newest segment
	uploaded    bool                 // a leader has written a segment or a slice
	expected    catalog.Base         // the newest mark that any row names
	unreached   bool                 // the snapshot may lack its newest records
	diverged    bool                 // it returns to the snapshot even if it is unreached
	trimmed     bool                 // it is unreached, and starts later than in the snapshot
	progress    *catalog.Progress
	tail        *Tail

	chosen tiering.ManifestID
	// changed is set if the shard differs from the chosen mark. It lacks the segment for the tail.
	changed *tiering.Manifest
	moved   bool // it has later marks than the snapshot to which it returns
	losses  []tiering.Loss
	notice  string
	damage  *catalog.Damage // what is left for a repair
	read    bool            // every record has been read
	torn    bool            // it may hold a part of a torn transaction
}

// Records returns how many records can be read.
func (sh *Shard) Records() uint64 {
	offsets := uint64(sh.NextOffset - sh.StartOffset)
	return offsets - min(offsets, sh.Removed+sh.Unreadable)
}

func (sh *Shard) expect(b catalog.Base) {
	if later(markOf(sh.expected), markOf(b)) == markOf(b) {
		sh.expected = b
	}
}

func (p *Plan) readShards(ctx context.Context) error {
	var all []*Shard
	for _, s := range p.restored {
		for n, base := range s.bases.ByShard {
			s.shard(n).expect(base)
		}
		shards := s.shards
		if p.Exact {
			shards = shards[:s.captured.Shards]
		}
		all = append(all, shards...)
	}
	if err := forEach(ctx, parallel, all, func(ctx context.Context, sh *Shard) error {
		err := p.readShard(ctx, sh)
		if err == nil {
			err = p.findTrimmed(ctx, sh)
		}
		if err != nil {
			return fmt.Errorf("stream %s: %w", sh.id.Stream, err)
		}
		return nil
	}); err != nil {
		return err
	}
	for _, sh := range all {
		p.Archive.Losses = append(p.Archive.Losses, sh.losses...)
		p.reportUnreached(sh)
		if sh.notice != "" {
			p.Notices = append(p.Notices, fmt.Sprintf("shard %s: %s", sh.id, sh.notice))
		}
	}
	return nil
}

// slicesOf returns a shard's entries, including those in missing packs.
func (p *Plan) slicesOf(id meta.ShardID) []pack.Entry {
	if p.Archive.Packs == nil {
		return nil
	}
	return pack.Of(p.Archive.Packs.Entries, id)
}

// newestMark returns a shard's newest manifest, slice or cut from a lineage on. A cut has the mark 0.
func (p *Plan) newestMark(sh *Shard, from meta.Lineage) (newest tiering.ManifestID) {
	for _, id := range sh.manifests {
		newest = later(newest, id)
	}
	if entries := p.slicesOf(sh.id); len(entries) > 0 {
		newest = later(newest, tiering.ManifestID(entries[len(entries)-1].ID()))
	}
	if newest.Lineage < from {
		return tiering.ManifestID{}
	}
	return newest
}

// choose sets the mark from which a shard continues. It returns the shard's history, and reports whether the
// newest segment may continue that.
func (p *Plan) choose(sh *Shard) (h tiering.History, open bool) {
	bases := sh.stream.bases
	h = tiering.History{Fresh: meta.NewLineage(bases.Generation, 0), Origin: markOf(bases.ByShard[sh.id.Shard])}
	if sh.Captured != nil && p.Snapshot.ID.Generation >= bases.Generation {
		sh.expect(*sh.Captured)
	}
	sh.chosen = later(p.newestMark(sh, h.Fresh), markOf(sh.expected))
	first := h.Fresh // the first lineage that no restore and no abandon has ended
	if !p.own(sh.chosen.Lineage.Generation()) {
		first = max(first, sh.chosen.Lineage)
	}
	if !sh.chosen.IsZero() && sh.chosen.Mark == 0 {
		sh.chosen = tiering.ManifestID(plan.Choose(p.slicesOf(sh.id)))
	}
	open = !sh.lastSegment.IsZero() && sh.lastSegment.Lineage >= max(first, sh.chosen.Lineage)
	if p.Exact && (!sh.takesNewest() || p.opts.Captured) {
		sh.moved = sh.chosen != markOf(*sh.Captured)
		sh.chosen, sh.expected, open = markOf(*sh.Captured), *sh.Captured, false
	}
	h.Through = sh.chosen
	return h, open
}

func (p *Plan) readShard(ctx context.Context, sh *Shard) error {
	history, open := p.choose(sh)
	if sh.unreached && p.Exact && (p.opts.Captured || p.isCopy()) {
		why := fmt.Sprintf("snapshot %s could not reach the shard, so records from offset %d on may be missing", p.Snapshot.ID, sh.Captured.Next)
		sh.losses = append(sh.losses, tiering.Loss{Shard: sh.id, Why: why})
	}
	sh.read = p.opts.Deep != nil && p.opts.Deep(sh.id)
	sound, err := p.describe(ctx, sh)
	if err != nil {
		return err
	}
	if open && sh.lastSegment.Mark >= sh.ArchivedEnd {
		history.Through, sound = tiering.ManifestID{Lineage: sh.lastSegment.Lineage, Mark: math.MaxInt64}, false
	}
	if sound && sh.progress == nil && sh.tail == nil {
		return nil
	}
	m, err := p.examine(ctx, sh, history, sound)
	if err != nil {
		return err
	}
	var captured *participant.State
	if m != nil && sh.progress != nil {
		if captured, err = replica.DecodeTransactions(m.State); err != nil {
			return err
		}
		if m.State, err = replica.RewindEncoded(m.State, sh.progress.State); err != nil {
			return err
		}
		sh.changed = m
	}
	return p.addTail(sh, m, captured)
}

// describe sums up the chosen mark, and reports whether nothing more has to be checked.
func (p *Plan) describe(ctx context.Context, sh *Shard) (sound bool, _ error) {
	if sh.chosen.IsZero() {
		return true, nil
	}
	if was := p.opts.Known.sound(sh.id); was != nil && was.chosen == sh.chosen && (was.read || !sh.read) {
		sh.PastShard = was.PastShard
		entries, err := p.store.Slices(ctx, sh.id)
		return len(gapsIn(entries, sh.Packed)) == 0 && (!sh.Derived || plan.State(entries, pack.MarkID(sh.chosen)) != nil), err
	}
	m, err := p.describeMark(ctx, sh, sh.chosen)
	if err == nil {
		sh.PastShard, sound, err = p.salvager.Measure(ctx, m)
	}
	if err == nil {
		for ref, failed := range p.store.Segments(ctx, m, m.StartOffset) {
			sound, err = sound && p.sizes[ref.Key] == ref.Size, failed
		}
	}
	if damaged(err) {
		return false, nil
	}
	return sound && !sh.read, err
}

func (p *Plan) describeMark(ctx context.Context, sh *Shard, mark tiering.ManifestID) (*tiering.Manifest, error) {
	return p.salvager.Describe(ctx, sh.id, mark, slices.Contains(sh.manifests, mark))
}

// sound returns a shard that the plan continues from a mark as it is, or nil. The plan may be nil.
func (p *Plan) sound(id meta.ShardID) *Shard {
	if p == nil {
		return nil
	}
	if s := p.byID[streamOf(id)]; s != nil && int(id.Shard) < len(s.shards) {
		if sh := s.shards[id.Shard]; sh.Mark != 0 && sh.changed == nil && sh.damage == nil && len(sh.losses) == 0 {
			return sh
		}
	}
	return nil
}

// gapsIn returns the parts of packed ranges that no entry holds.
func gapsIn(entries []pack.Entry, ranges []tiering.PackedRange) (gaps []tiering.PackedRange) {
	for _, r := range ranges {
		for _, gap := range plan.Gaps(entries, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
			gaps = append(gaps, tiering.PackedRange{Lineage: r.Lineage, First: gap.First, Next: gap.Next})
		}
	}
	return gaps
}
