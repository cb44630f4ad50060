package repack

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// A purge that takes longer than these raises an alarm.
const (
	wholePurgeLimit = time.Hour
	purgeLimit      = 24 * time.Hour
)

// purges is what the compactor knows about deleted streams. Its tables have only hashes, so they never say
// whether a stream is deleted or overrides snapshots: each round reads that again.
type purges struct {
	deleted table[deletion]    // by incarnation, from the last round
	keptAt  table[meta.Micros] // by incarnation: when a snapshot was last seen to keep it
	open    int                // the notes whose slices are still in the index
	// finished has the notes whose slices are only in packs that are to be deleted. Each ends when the deletes
	// of the root with that number are done.
	finished table[uint64]
}

// noteSummary changes whenever the catalog's notes do.
type noteSummary struct {
	count  int
	newest meta.Revision
	whole  bool // One of them overrides snapshots.
}

func (r *round) summarizeNotes(ctx context.Context) error {
	for notes, err := range r.opts.Catalog.PackPurges().Pages(ctx) {
		if err != nil {
			return err
		}
		for _, note := range notes {
			r.notes = noteSummary{r.notes.count + 1, max(r.notes.newest, note.Revision), r.notes.whole || note.Whole}
		}
	}
	return nil
}

// noteHeld records the deleted incarnations in a window of the next index.
func (r *round) noteHeld(index []*pack.Entry, purging []plan.Purging) {
	for _, e := range index {
		id := incarnationOf(e.Shard)
		d := r.deleted.find(r.hash(id))
		if d.proven && !d.noted && !d.held {
			if len(r.unnoted) < r.sizes.found {
				r.unnoted = append(r.unnoted, id.purge())
			} else {
				r.again = true
			}
		}
		d.held = true
	}
	for _, p := range purging {
		d := r.deleted.find(r.hash(incarnationOf(p.Shard)))
		d.waiting, d.foreign, d.damaged = true, d.foreign || p.Foreign, d.damaged || p.Damaged
		r.purging = true
	}
}

// tracker sorts the catalog's notes into kept, open and finished ones.
type tracker struct {
	*round
	next      purges
	unread    []pack.Key
	unindexed bool

	oldest time.Duration     // the age of the oldest open note
	late   int               // the open notes that are overdue, or urgent and unable to proceed
	first  catalog.PackPurge // the earliest of those
	why    deletion          // and its state
}

// trackPurges compares the catalog's notes with the index of the published root.
func (r *round) trackPurges(ctx context.Context) error {
	t := tracker{round: r, next: purges{deleted: r.deleted}, unread: r.unreadPacks(), unindexed: r.hasUnindexedForeignPacks()}
	for notes, err := range r.opts.Catalog.PackPurges().Pages(ctx) {
		if err != nil {
			return err
		}
		// The listing of the packs may lack the last slices of a stream with a later note.
		t.trackPage(ctx, slices.DeleteFunc(notes, func(note catalog.PackPurge) bool { return note.Revision > r.notes.newest }))
	}
	t.next.keptAt.sort()
	t.next.finished.sort()
	r.purges = t.next
	t.reportPurges()
	if err := r.opts.Catalog.PackPurges().Add(ctx, r.unnoted); err != nil {
		return err
	}
	return r.endPurges(ctx)
}

func (t *tracker) trackPage(ctx context.Context, notes []catalog.PackPurge) {
	var unseen []meta.StreamName // No window has asked for their pins.
	for _, note := range notes {
		if !t.deleted.find(t.hash(noted(note))).noted {
			unseen = append(unseen, note.Stream)
		}
	}
	var pins map[meta.ShardID][]plan.Pin
	if len(unseen) > 0 && !t.in.Frozen {
		pins, t.in.Frozen = t.pins(ctx, unseen)
	}
	pinned := pinnedIn(pins)
	for _, note := range notes {
		t.track(note, pinned[noted(note)])
	}
}

func (t *tracker) track(note catalog.PackPurge, pinned bool) {
	id, version := t.hash(noted(note)), maphash.Comparable(t.seed, note)
	d, keptAt, root := *t.deleted.find(id), *t.purges.keptAt.find(id), *t.purges.finished.find(version)
	pinned = pinned || d.pinned
	mayWait := t.behind && t.waitingSince <= note.Since+meta.Micros(t.opts.Store.Grace().Microseconds()) // An unindexed pack may have its slices.
	d.foreign = d.foreign || note.Whole && t.unindexed && note.Incarnation < t.floor
	switch {
	case !note.Whole && (t.in.Frozen && d.held || pinned && !d.waiting):
		t.next.keptAt.add(id, t.now)
	case d.held || mayWait && !pinned || note.Whole && (len(t.unread) > 0 || d.foreign):
		if keptAt != 0 {
			t.next.keptAt.add(id, keptAt)
		}
		t.addOpen(note, d, keptAt)
	case !pinned && !t.in.Frozen: // The note of a pinned one stays for the slices that come late.
		if root == 0 || d.proven {
			root = t.root.Number
		}
		t.next.finished.add(version, root)
	}
}

func (t *tracker) addOpen(note catalog.PackPurge, d deletion, keptAt meta.Micros) {
	blocked := d.foreign || d.damaged
	t.next.open++
	t.again = t.again || note.Whole && d.held && !blocked
	limit, since := purgeLimit, max(note.Since, keptAt)
	if note.Whole {
		limit, since = wholePurgeLimit, note.Since
	}
	age := time.Duration(t.now-since) * time.Microsecond
	t.oldest = max(t.oldest, age)
	if age > limit || note.Whole && blocked {
		if t.late == 0 || note.Revision < t.first.Revision {
			t.first, t.why = note, d
		}
		t.late++
	}
}

// reportPurges raises the alarm for the late purges.
func (t *tracker) reportPurges() {
	t.report.oldestPurge.Set(t.oldest.Seconds())
	if t.late == 0 {
		t.report.set(topicPurges, "")
		return
	}
	kind := problem.CompactorBehind
	if t.why.foreign || t.why.damaged {
		kind = problem.PurgeBlocked
	}
	why := "the compactor has not rewritten them yet"
	switch {
	case t.why.foreign:
		why = "they belong to the cluster from which this one was restored: run `varve cluster inherit --yes` once that cluster is permanently shut down"
	case t.why.damaged:
		why = "one of them has a damaged slice of another stream: put the pack back, or see what `varve cluster repair` would give up"
	case len(t.unread) > 0 && !t.why.waiting:
		why = fmt.Sprintf("%s cannot be read and may hold some: check the permissions, put it back, or see what `varve cluster repair` would give up", t.unread[0])
	}
	t.report.setKind(topicPurges, kind, fmt.Sprintf("packs may still hold records of deleted streams (%d, such as %s); %s", t.late, t.first.Stream, why))
}

// endPurges removes the notes of the purges whose packs have been deleted.
func (c *Compactor) endPurges(ctx context.Context) error {
	p := &c.purges
	defer func() { c.report.purges.Set(float64(p.open + len(p.finished))) }()
	done := func(row tableRow[uint64]) bool { return row.value <= c.deletes.done }
	if !slices.ContainsFunc(p.finished, done) {
		return nil
	}
	for notes, err := range c.opts.Catalog.PackPurges().Pages(ctx) {
		if err == nil {
			err = c.opts.Catalog.PackPurges().End(ctx, slices.DeleteFunc(notes, func(note catalog.PackPurge) bool {
				root := *p.finished.find(maphash.Comparable(c.seed, note))
				return root == 0 || root > c.deletes.done
			}))
		}
		if err != nil {
			return err
		}
	}
	p.finished = slices.DeleteFunc(p.finished, done)
	return nil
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
