package feed

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// readTimeout bounds a step of a source that may need the bucket.
const readTimeout = time.Minute

// errUnjudged is the failure of a source whose part must wait for the index.
var errUnjudged = errors.New("the feed's leader is reading its earlier copies")

// task does the I/O for one step of a source. Its methods are called with route.mu held, and release it meanwhile.
type task struct {
	*route
	src  *source
	cold bool // It runs in the slow pool.
	st   State
}

// unlocked runs I/O without route.mu.
func (t *task) unlocked(timeout time.Duration, do func(context.Context) error) error {
	t.mu.Unlock()
	defer t.mu.Lock()
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	return do(ctx)
}

// run takes the source's next step, and returns it.
func (t *task) run() (_ step, err error) {
	src, st, wanted := t.src, &t.st, t.position
	if src.loaded {
		wanted = ""
	}
	t.mu.Unlock()
	*st, err = src.shard.State(wanted)
	t.mu.Lock()
	if stored, found := st.position(); found {
		src.progress, src.loaded, src.dated = progressFrom(stored, false), true, src.first == stored.Next
		src.gap = t.mayHaveGap()
	}
	switch src.tail = max(src.tail, st.Tail); {
	case !t.matches(src.id.Stream):
		return stepDone, nil
	case st.Deleted:
		return t.reportDeleted()
	case err != nil, !src.loaded && st.Tail == 0:
		return stepDone, nil
	case !src.loaded && t.postponed(src.first > 0 && st.Archived > 0):
		return stepStore, nil
	case !src.loaded:
		if err := t.begin(); err != nil {
			return stepStore, err
		}
	case src.gap && t.postponed(src.Next < st.Archived):
		return stepStore, nil
	case src.gap:
		if err := t.skipGap(); err != nil {
			return stepStore, err
		}
	}
	next, behind := src.plan(st, t.end, src.idle), src.copied.next < st.Tail
	switch {
	case next == stepStore:
		return next, t.store()
	case next == stepVerify && !t.postponed(true):
		return next, t.verify()
	case next == stepCopy && src.mayRepeat(st):
		if t.postponed(true) {
			return stepCopy, nil
		}
		return stepCopy, t.skipCopied()
	case next == stepCopy && !t.postponed(src.copied.next < st.Archived):
		return t.copy()
	case next == stepReach && behind && !src.dated:
		if t.postponed(true) {
			return stepCopy, nil
		}
		return next, t.date(src.copied.next)
	}
	return next, nil
}

// postponed reports whether a step that may be slow is left to the slow pool.
func (t *task) postponed(slow bool) bool {
	t.src.cold = slow && !t.cold
	return t.src.cold
}

// begin chooses the first position of a source.
func (t *task) begin() error {
	src, st, known, again := t.src, &t.st, t.src.first, t.src.loaded
	p := Position{Next: min(known, st.End), Floor: closed}
	err := t.unlocked(readTimeout, func(ctx context.Context) error {
		if err := t.removeOldPositions(ctx); err != nil || p.Next == 0 || st.LastTime < t.since(src.id.Stream) {
			return err
		}
		cursor := src.shard.Open()
		defer cursor.Close()
		at, err := cursor.FindTime(ctx, t.since(src.id.Stream))
		if ends, _ := cursor.Ends(); at <= ends.Start && !again && t.precedes(src.id) {
			at = 0 // The records that are gone already count as missed.
		}
		p.Next = min(at, known)
		return err
	})
	src.dated = p.Next == known
	if err == nil && t.row.Config.Feed.Undeleted && p.Next < min(known, st.Tail) {
		if err = t.date(p.Next); src.oldest < t.row.Created {
			p.Floor = 0 // The deleted feed may have copied some of these records.
		}
	}
	if err == nil {
		src.progress, src.loaded = progressFrom(p, true), true
	}
	return err
}

// removeOldPositions removes the positions of deleted feeds, if the source has many.
func (t *task) removeOldPositions(ctx context.Context) error {
	names := t.src.shard.Positions()
	if len(names) < catalog.MaxFeeds {
		return nil
	}
	rows, err := t.catalog.Feeds().List(ctx, t.id.Stream.Namespace)
	for _, name := range names {
		if err == nil && !slices.ContainsFunc(rows, func(row catalog.StreamRow) bool { return positionName(ShardOf(&row, t.src.id.Stream)) == name }) {
			err = t.src.shard.Store(ctx, name, 0, "")
		}
	}
	return err
}

func (t *task) store() error {
	p := t.src.Position
	err := t.unlocked(callTimeout, func(ctx context.Context) error { return t.src.shard.Store(ctx, t.position, p.Next, p.metadata()) })
	t.src.unstored = err != nil || p != t.src.Position
	return err
}

func (t *task) verify() error {
	p, end, kept := t.src.Position, t.end, true
	err := t.unlocked(callTimeout, func(ctx context.Context) (err error) {
		if p.Archived > 0 {
			kept, err = t.broker.Continues(ctx, t.id, p.Lineage, end.Lineage, p.Archived)
		}
		return err
	})
	switch {
	case err != nil:
		t.heard(End{}, err) // The lineage may have changed again.
		return err
	case !kept:
		return t.begin()
	case p == t.src.Position:
		t.src.follow(end)
		t.src.dated = false
	}
	return nil
}

// date reads the append time of the first record from an offset on.
func (t *task) date(from meta.Offset) error {
	oldest := t.src.oldest
	err := t.unlocked(readTimeout, func(ctx context.Context) error {
		cursor := t.src.shard.Open()
		defer cursor.Close()
		page, err := cursor.Read(ctx, max(from, t.st.Start), 1)
		if len(page.Entries) > 0 {
			oldest = page.Entries[0].Time
		}
		return err
	})
	t.src.oldest, t.src.dated = oldest, err == nil
	return err
}

// copy reads and sends the next part.
func (t *task) copy() (step, error) {
	src, began := t.src, t.broker.Now()
	c := newCopies(src.part(Source{src.id, t.st.Lineage}), t.row.Config.Feed.OmitValues, t.end.MaxValue)
	var o *outgoing
	err := t.unlocked(readTimeout, func(ctx context.Context) (err error) {
		if c.recovered, err = src.shard.Recovered(ctx); err != nil {
			return err
		}
		if err := t.read(ctx, c); err != nil {
			return err
		}
		defer t.memory.Add(-int64(c.bytes))
		if t.matches(src.id.Stream) { // Otherwise the part may have records from after the change.
			o = t.send(c)
		}
		return nil
	})
	switch {
	case err != nil, o == nil:
		return stepCopy, err
	case o.err != nil: // The route has noted it.
		return stepCopy, nil
	case !src.answered(o.reply, o.next):
		return stepCopy, errUnjudged
	case o.next >= t.st.Tail:
		src.oldest, src.dated = began, true
		return stepWait, nil
	case o.next != 0 && c.last != 0:
		src.oldest, src.dated = c.last, false
	}
	if src.retired != nil {
		src.retired.since = time.Now()
	}
	return stepCopy, nil
}

// read fills a part. If it succeeds, the part's size is charged to the service's memory.
func (t *task) read(ctx context.Context, c *copies) error {
	if c.From < t.st.Start {
		c.Next, c.Removed = t.st.Start, uint64(t.st.Start-c.From)
		return nil
	}
	readers := t.logReaders
	if c.From < t.st.Archived {
		readers = t.bucketReaders
	}
	if err := readers.take(ctx); err != nil {
		return err
	}
	defer readers.give()
	if err := t.memory.Take(ctx, partBytes); err != nil {
		return err
	}
	defer t.memory.Add(-partBytes)
	cursor := t.src.shard.Open()
	defer cursor.Close()
	page, err := cursor.Read(ctx, c.From, partBytes/2)
	if err != nil {
		return err
	}
	c.addPage(&t.codec, &page)
	cursor.Release()
	t.memory.Add(int64(c.bytes))
	return nil
}

// reportDeleted has the feed count the records that it did not get of a deleted source.
func (t *task) reportDeleted() (step, error) {
	src := t.src
	if !src.loaded {
		src.progress, src.loaded = progressFrom(Position{Next: min(src.first, t.guessStart(src.id, &t.st)), Floor: closed}, false), true
	}
	p := src.part(Source{src.id, t.st.Lineage})
	p.Next, p.Deleted, src.deleted = t.st.Tail, true, true
	if p.From >= p.Next || t.onlyGap(src.id, &t.st) {
		return stepDone, nil
	}
	t.mu.Unlock()
	o := t.send(&copies{Part: p})
	t.mu.Lock()
	if o.next != 0 {
		return stepDone, nil
	}
	// The count must outlast this broker, and a stuck feed must not fill its memory.
	note := catalog.FeedBacklog{Feed: t.id, Source: src.id, Oldest: t.st.LastTime, Lineage: p.Lineage, Next: p.From, Tail: p.Next, Floor: p.Floor}
	return stepDone, t.unlocked(callTimeout, func(ctx context.Context) error { return t.catalog.FeedBacklogs().Add(ctx, note) })
}
