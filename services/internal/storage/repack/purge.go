package repack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// A purge that takes longer than these raises an alarm.
const (
	wholePurgeLimit = time.Hour
	purgeLimit      = 24 * time.Hour
)

// incarnation names one creation of a stream.
type incarnation struct {
	stream meta.StreamName
	number meta.Incarnation
}

func incarnationOf(id meta.ShardID) incarnation { return incarnation{id.Stream, id.Incarnation} }

func noted(p catalog.PackPurge) incarnation { return incarnation{p.Stream, p.Incarnation} }

// purges is what the compactor knows about deleted streams.
type purges struct {
	deleted    map[incarnation]bool // those with slices whose tombstone object has been read
	unverified bool                 // the last round could not read some other tombstone

	open     map[incarnation]catalog.PackPurge // their slices are still in the index
	finished map[incarnation]finished          // their slices are only in packs that are to be deleted
	keptAt   map[incarnation]meta.Micros       // when a snapshot was last seen to keep them
}

// finished is a note that ends when the deletes of a root are done.
type finished struct {
	note catalog.PackPurge
	root uint64
}

// deletedThrough returns the last deleted incarnation of each name.
func deletedThrough(tombstones []meta.Tombstone) map[meta.StreamName]meta.Incarnation {
	through := make(map[meta.StreamName]meta.Incarnation, len(tombstones))
	for _, t := range tombstones {
		through[t.Stream] = t.Through
	}
	return through
}

// fates decides which of the round's shards are deleted.
func (r *round) fates(ctx context.Context, tombstones []meta.Tombstone, in plan.Input) (func(meta.ShardID) plan.Fate, error) {
	through, covered := deletedThrough(tombstones), map[incarnation]bool{}
	for _, entries := range [][]pack.Entry{in.Index, in.Found} {
		for i := range entries {
			if id := entries[i].Shard; id.Incarnation <= through[id.Stream] {
				covered[incarnationOf(id)] = true
			}
		}
	}
	if err := r.verifyTombstones(ctx, covered); err != nil {
		return nil, err
	}
	whole := make(map[incarnation]bool, len(r.notes))
	for _, p := range r.notes {
		whole[noted(p)] = p.Whole
	}
	return func(id meta.ShardID) plan.Fate {
		isWhole, hasNote := whole[incarnationOf(id)]
		switch {
		case !r.purges.deleted[incarnationOf(id)]:
			return plan.Live
		case isWhole:
			return plan.Purged
		case !hasNote && len(in.Pins[id]) == 0 && !in.Frozen:
			// The slice may have arrived after a purge that was urgent. No snapshot is overridden.
			return plan.Purged
		}
		return plan.Deleted
	}, nil
}

// verifyTombstones makes sure that the bucket has the tombstones of the given incarnations. Without
// one, a restore would bring the stream back with whatever slices are left.
func (r *round) verifyTombstones(ctx context.Context, covered map[incarnation]bool) error {
	var unknown []incarnation
	for id := range covered {
		if !r.purges.deleted[id] {
			unknown = append(unknown, id)
		}
	}
	failures := make([]error, len(unknown))
	if err := forEach(ctx, parallel, len(unknown), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, tombstoneTimeout)
		defer cancel()
		failures[i] = r.opts.Store.SecureTombstone(ctx, meta.Tombstone{Stream: unknown[i].stream, Through: unknown[i].number}, false)
	}); err != nil {
		return err
	}
	r.purges.deleted, r.purges.unverified = covered, false
	for i, err := range failures {
		if err != nil {
			covered[unknown[i]], r.purges.unverified = false, true
			r.report.failed(opTombstone, fmt.Errorf("stream %s: %w", unknown[i].stream, err))
		}
	}
	return nil
}

// trackPurges compares the catalog's notes with the index of the published root.
func (r *round) trackPurges(ctx context.Context, in plan.Input, result outcome) error {
	held, pinned, waits := map[incarnation]bool{}, map[incarnation]bool{}, map[incarnation]plan.Purging{}
	for _, e := range result.entries {
		if _, covered := r.purges.deleted[incarnationOf(e.Shard)]; covered {
			held[incarnationOf(e.Shard)] = true
		}
	}
	for _, note := range r.notes {
		pinned[noted(note)] = false
	}
	for id := range in.Pins {
		if _, hasNote := pinned[incarnationOf(id)]; hasNote {
			pinned[incarnationOf(id)] = true
		}
	}
	for _, p := range result.Purging {
		w := waits[incarnationOf(p.Shard)]
		waits[incarnationOf(p.Shard)] = plan.Purging{Shard: p.Shard, Foreign: w.Foreign || p.Foreign, Damaged: w.Damaged || p.Damaged}
	}
	was, p := r.purges, &r.purges
	p.open, p.finished, p.keptAt = map[incarnation]catalog.PackPurge{}, map[incarnation]finished{}, map[incarnation]meta.Micros{}
	unread, unindexed := r.unreadPacks(), r.hasUnindexedForeignPacks()
	for _, note := range r.notes {
		id := noted(note)
		if note.Whole && unindexed && note.Incarnation < r.floor {
			waits[id] = plan.Purging{Foreign: true}
		}
		w, waiting := waits[id]
		p.keptAt[id] = was.keptAt[id]
		switch {
		case !note.Whole && (in.Frozen && held[id] || pinned[id] && !waiting):
			p.keptAt[id] = r.now
		case held[id] || note.Whole && (len(unread) > 0 || w.Foreign):
			p.open[id] = note
			r.again = r.again || note.Whole && held[id] && !w.Foreign && !w.Damaged
		case !pinned[id] && !in.Frozen: // The note of a pinned one stays for the slices that come late.
			p.finished[id] = finished{note, r.root.Number}
			if f, ok := was.finished[id]; ok && f.note == note && !r.purges.deleted[id] {
				p.finished[id] = f
			}
		}
		delete(held, id)
	}
	r.reportPurges(waits, unread)
	for id := range held {
		if p.deleted[id] {
			if err := r.opts.Catalog.NotePackPurge(ctx, catalog.Purge{Stream: id.stream, Incarnation: id.number}); err != nil {
				return err
			}
		}
	}
	return r.endPurges(ctx)
}

// endPurges removes the notes of the purges whose packs have been deleted.
func (c *Compactor) endPurges(ctx context.Context) error {
	var notes []catalog.PackPurge
	for _, f := range c.purges.finished {
		if f.root <= c.deletes.done {
			notes = append(notes, f.note)
		}
	}
	err := c.opts.Catalog.EndPackPurges(ctx, notes)
	if err == nil {
		for _, note := range notes {
			delete(c.purges.finished, noted(note))
		}
	}
	c.report.purges.Set(float64(len(c.purges.open) + len(c.purges.finished)))
	return err
}

// reportPurges raises the alarm for the purges that are overdue, or urgent and unable to proceed.
func (r *round) reportPurges(waits map[incarnation]plan.Purging, unread []pack.Key) {
	var late []catalog.PackPurge
	oldest := time.Duration(0)
	for id, note := range r.purges.open {
		limit, since := purgeLimit, max(note.Since, r.purges.keptAt[id])
		if note.Whole {
			limit, since = wholePurgeLimit, note.Since
		}
		age := time.Duration(r.now-since) * time.Microsecond
		if oldest = max(oldest, age); age > limit || note.Whole && (waits[id].Foreign || waits[id].Damaged) {
			late = append(late, note)
		}
	}
	r.report.oldestPurge.Set(oldest.Seconds())
	if len(late) == 0 {
		r.report.set(topicPurges, "")
		return
	}
	first := slices.MinFunc(late, func(a, b catalog.PackPurge) int { return cmp.Compare(a.Revision, b.Revision) })
	why := "the compactor has not rewritten them yet"
	switch w := waits[noted(first)]; {
	case w.Foreign:
		why = "they belong to the cluster from which this one was restored: run `varve cluster inherit` once that cluster is gone for good"
	case w.Damaged:
		why = "one of them has a damaged slice of another stream: put the pack back, or delete that stream"
	case len(unread) > 0 && w.Shard.Incarnation == 0:
		why = fmt.Sprintf("%s cannot be read and may hold some: put it back, or delete it", unread[0])
	}
	r.report.set(topicPurges, fmt.Sprintf("packs still hold records of deleted streams (%d, such as %s); %s", len(late), first.Stream, why))
}

// hasUnindexedForeignPacks reports whether the cluster before a restore has left packs that the
// index lacks, such as those that it had not deleted yet. They may hold slices of any of its streams.
func (r *round) hasUnindexedForeignPacks() bool {
	for key := range r.listed {
		if key.Kind.IsPack() && r.foreign(key) && !r.root.Knows(key) {
			return true
		}
	}
	return false
}

// unreadPacks returns the packs that may hold slices which the index lacks.
func (r *round) unreadPacks() []pack.Key {
	keys := map[pack.Key]bool{}
	for key := range r.unreadable {
		_, indexed := r.packs[key]
		keys[key] = !indexed
	}
	for _, ref := range r.root.Packs {
		keys[ref.Key] = ref.Partial
	}
	maps.DeleteFunc(keys, func(_ pack.Key, unread bool) bool { return !unread })
	return slices.SortedFunc(maps.Keys(keys), pack.Key.Compare)
}
