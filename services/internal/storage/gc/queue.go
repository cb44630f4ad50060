package gc

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// Term is one epoch of a shard.
type Term struct {
	Lineage meta.Lineage
	Epoch   meta.Epoch
}

func termOf(row catalog.ShardRow) Term { return Term{row.Lineage, row.Epoch} }

func (t Term) compare(o Term) int {
	return cmp.Or(cmp.Compare(t.Lineage, o.Lineage), cmp.Compare(t.Epoch, o.Epoch))
}

// queue holds the outstanding work of every shard that has any. It does no I/O and reads no clock.
type queue struct {
	grace time.Duration

	mu     sync.Mutex
	shards map[meta.ShardID]*work
	epochs []meta.ShardID // shards whose new epoch needs a scan; cheaper than a work for each
	seq    uint64         // numbers items and scan requests, so that a late result cannot undo a newer one
}

// work is what is outstanding for one shard.
type work struct {
	term      Term
	items     map[string]item
	manifests tiering.Findings // the newest two; its Garbage is not used
	retry     time.Time        // before which nothing is due, after a failed verification
	scan      scanRequest      // zero if none is wanted
	note      meta.Revision    // of the catalog's note that this work answers, or 0
	noteDone  bool             // the note can be cleared although work is outstanding
	alarmed   bool
	suspended int    // repairs that are running; nothing is queued meanwhile
	firstScan uint64 // scans that were requested before this number saw the shard before a repair
}

// item is a queued object.
type item struct {
	tiering.Garbage
	found time.Time // when it was first queued
	due   time.Time
	seq   uint64
}

// scanRequest is the wish to list a shard's objects.
type scanRequest struct {
	shard    meta.ShardID
	due      time.Time
	seq      uint64
	failures int
	// unnoted says that no other broker knows of the need, so it has to be passed on in a note
	// if this broker cannot scan.
	unnoted bool
}

// batch is the due objects of one shard.
type batch struct {
	shard     meta.ShardID
	term      Term
	manifests tiering.Findings
	items     []item

	unfinished bool  // some objects were left to the next pass
	failure    error // of its verification
}

func newQueue(grace time.Duration) *queue {
	return &queue{grace: grace, shards: map[meta.ShardID]*work{}}
}

// of returns a shard's work, which it creates if necessary. q.mu is held.
func (q *queue) of(id meta.ShardID) *work {
	w := q.shards[id]
	if w == nil {
		w = &work{items: map[string]item{}}
		q.shards[id] = w
	}
	return w
}

// enter moves the work to a term, and reports false for an earlier one. Proofs end with their
// term: another leader may have repaired the shard, and another lineage may continue from an
// older manifest.
func (w *work) enter(t Term) bool {
	if t.compare(w.term) < 0 {
		return false
	}
	if t != w.term {
		clear(w.items)
		w.manifests = tiering.Findings{}
	}
	w.term = t
	return true
}

func (w *work) scanWanted() bool { return w.scan.seq != 0 }

func (w *work) idle() bool { return len(w.items) == 0 && !w.scanWanted() && w.suspended == 0 }

// opened notes a new epoch of this broker.
func (q *queue) opened(id meta.ShardID, t Term, scan bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := q.shards[id]; w != nil {
		if t == (Term{w.term.Lineage, w.term.Epoch + 1}) { // No other broker has led in between.
			w.term = t
		}
		scan = scan || t != w.term && len(w.items) > 0
		w.enter(t)
	}
	if scan {
		q.epochs = append(q.epochs, id)
	}
}

// admitEpochs turns the new epochs into scan requests. q.mu is held.
func (q *queue) admitEpochs() {
	for _, id := range q.epochs {
		q.wantScan(id, time.Time{}, false)
	}
	q.epochs = nil
}

// add queues garbage that was proven in a term. An object that is queued already keeps its due time.
func (q *queue) add(id meta.ShardID, t Term, found tiering.Findings, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.insert(id, t, found, now)
}

// addScanned is add for the findings of a scan. It ignores a scan that a repair has overtaken.
func (q *queue) addScanned(r scanRequest, t Term, found tiering.Findings, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.shards[r.shard]
	if w != nil && len(found.Garbage) > 0 && t.compare(w.term) < 0 { // The shard woke during the scan, which starts no other.
		q.wantScan(r.shard, now, false)
	} else if w == nil || r.seq >= w.firstScan {
		q.insert(r.shard, t, found, now)
	}
}

// insert is add. q.mu is held.
func (q *queue) insert(id meta.ShardID, t Term, found tiering.Findings, now time.Time) {
	if len(found.Garbage) == 0 && q.shards[id] == nil {
		return
	}
	w := q.of(id)
	if w.suspended > 0 || !w.enter(t) {
		return
	}
	if found.Newest.Mark >= w.manifests.Newest.Mark {
		w.manifests = tiering.Findings{Newest: found.Newest, Previous: found.Previous, Base: found.Base}
	}
	for _, g := range found.Garbage {
		q.seq++
		it := item{Garbage: g, found: now, due: now, seq: q.seq}
		if old, ok := w.items[g.Key]; ok {
			it.found = old.found
			it.due, it.Manifest = old.due, cmp.Or(g.Manifest, old.Manifest)
		} else if g.NeedsGrace() {
			it.due = now.Add(q.grace)
		}
		w.items[g.Key] = it
	}
}

// due returns up to limit objects whose grace is over. Which ones it returns, if there are
// more, is random, so that objects which cannot be deleted do not hold up the others. It divides the objects
// of a shard only if they alone exceed the limit: see [inLogOrder].
func (q *queue) due(now time.Time, limit int) (batches []*batch, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, w := range q.shards {
		var items []item
		for _, it := range w.items {
			if len(items) <= limit && !it.due.After(now) && !w.retry.After(now) {
				items = append(items, it)
			}
		}
		if len(items) > limit && len(batches) > 0 {
			return batches, true
		}
		if items = items[:min(len(items), limit)]; len(items) > 0 {
			batches = append(batches, &batch{shard: id, term: w.term, manifests: w.manifests, items: items})
		}
		if limit -= len(items); limit == 0 {
			return batches, true
		}
	}
	return batches, false
}

// postpone keeps a shard's objects from being due before a time.
func (q *queue) postpone(id meta.ShardID, until time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.of(id).retry = until
}

// delay keeps some items from being due before a time.
func (q *queue) delay(id meta.ShardID, items []item, until time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.shards[id]
	if w == nil {
		return
	}
	for _, it := range items {
		if queued, ok := w.items[it.Key]; ok {
			queued.due = until
			w.items[it.Key] = queued
		}
	}
}

// unneeded filters a batch's manifests down to those that no queued object and no pending
// scan needs as the record of what they retired.
func (q *queue) unneeded(b *batch, now time.Time) []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.shards[b.shard]
	if w == nil || w.scanWanted() && (w.scan.failures > 0 || !w.scan.due.After(now)) {
		return nil
	}
	needed := map[tiering.ManifestID]bool{}
	for _, it := range w.items {
		if it.Kind != tiering.GarbageManifest {
			needed[it.Manifest] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(b.items), func(it item) bool { return it.Kind != tiering.GarbageManifest || needed[it.Manifest] })
}

// drop removes items, except those that were queued again since they were handed out.
func (q *queue) drop(id meta.ShardID, items ...item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := q.shards[id]; w != nil {
		for _, it := range items {
			if w.items[it.Key].seq == it.seq {
				delete(w.items, it.Key)
			}
		}
	}
}

// abandon forgets the objects of a term that has ended. The shard's note stays in the catalog.
func (q *queue) abandon(id meta.ShardID, t Term) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := q.shards[id]; w != nil && w.term == t {
		clear(w.items)
		w.note, w.noteDone = 0, false
	}
}

// requestScan asks for a scan no later than due.
func (q *queue) requestScan(id meta.ShardID, due time.Time, unnoted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wantScan(id, due, unnoted)
}

// wantScan is requestScan. q.mu is held.
func (q *queue) wantScan(id meta.ShardID, due time.Time, unnoted bool) {
	w := q.of(id)
	if w.scanWanted() && w.scan.due.Before(due) {
		due = w.scan.due
	}
	q.seq++
	w.scan = scanRequest{shard: id, due: due, seq: q.seq, failures: w.scan.failures, unnoted: unnoted || w.scan.unnoted}
}

// scanOf returns a shard's scan request.
func (q *queue) scanOf(id meta.ShardID) scanRequest {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.of(id).scan
	r.shard = id
	return r
}

// dueScans returns the scans that are due, those that have failed last.
func (q *queue) dueScans(now time.Time) []scanRequest {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.admitEpochs()
	var due []scanRequest
	for _, w := range q.shards {
		if w.scanWanted() && !w.scan.due.After(now) {
			due = append(due, w.scan)
		}
	}
	slices.SortFunc(due, func(a, b scanRequest) int {
		return cmp.Or(cmp.Compare(a.failures, b.failures), cmp.Compare(a.seq, b.seq))
	})
	return due
}

// scanOutcome says what becomes of a shard's note after a scan.
type scanOutcome uint8

const (
	noteAnswered scanOutcome = iota // any later leader scans anyway, so the note can go
	noteHeld                        // the note stays until the queue is empty
	noteDeclined                    // the note is for another broker
)

// scanned ends a scan request, unless it was renewed during the scan.
func (q *queue) scanned(r scanRequest, outcome scanOutcome) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.shards[r.shard]
	if w == nil || w.scan.seq != r.seq {
		return
	}
	w.scan, w.alarmed, w.noteDone = scanRequest{}, false, outcome == noteAnswered
	if outcome == noteDeclined {
		w.note = 0
	}
}

// scanFailed postpones a scan, by up to eight intervals after repeated failures.
func (q *queue) scanFailed(r scanRequest, now time.Time, interval time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := q.shards[r.shard]; w != nil && w.scan.seq == r.seq {
		w.scan.failures++
		delay := job.Backoff{First: interval, Max: 8 * interval}.Delay(int(w.scan.failures))
		w.scan.due = now.Add(delay - interval/2)
	}
}

// firstAlarm reports whether no alarm has been raised for the shard's outstanding work.
func (q *queue) firstAlarm(id meta.ShardID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.of(id)
	first := !w.alarmed
	w.alarmed = true
	return first
}

// outstanding reports whether a shard that is about to hibernate has work, and returns the
// revision of the note that the work answers. From now on that note stays until the work is done.
func (q *queue) outstanding(id meta.ShardID) (note meta.Revision, busy bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.admitEpochs()
	w := q.shards[id]
	if w == nil {
		return 0, false
	}
	w.noteDone = false
	return w.note, !w.idle()
}

// holdNote records the note that this broker wrote for a shard's outstanding work.
func (q *queue) holdNote(id meta.ShardID, at meta.Revision) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := q.of(id); at > w.note {
		w.note, w.noteDone = at, false
	}
}

// adoptNote requests a scan for a note, unless the shard's work answers it already.
func (q *queue) adoptNote(n catalog.GarbageNote, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := q.of(n.Shard); n.Revision > w.note {
		w.note, w.noteDone = n.Revision, false
		q.wantScan(n.Shard, now, false)
	}
}

// finish forgets the shards that have no work left, and returns the notes that can be cleared.
func (q *queue) finish() (notes []catalog.GarbageNote) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, w := range q.shards {
		if w.note != 0 && (w.noteDone || w.idle()) {
			notes = append(notes, catalog.GarbageNote{Shard: id, Revision: w.note})
			w.note, w.noteDone = 0, false
		}
		if w.idle() {
			delete(q.shards, id)
		}
	}
	if len(q.shards) == 0 {
		q.shards = map[meta.ShardID]*work{} // A map does not shrink.
	}
	return notes
}

// size returns how many objects and scans are outstanding.
func (q *queue) size() (objects, scans int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.shards {
		objects += len(w.items)
		if w.scanWanted() {
			scans++
		}
	}
	return objects, scans + len(q.epochs)
}
