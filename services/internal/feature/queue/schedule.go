package queue

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// scheduleLimits bound a schedule. The simulator uses smaller ones.
type scheduleLimits struct {
	spans int // Beyond this number, two neighbors are joined.
	known int // The most records of a span that are kept in memory, and the most offsets of a new span.
}

// schedule is the part of a [delaySet] that holds the records which wait for their time. It releases
// them in the order of [entry.Due], so that one such value tells the waiting ones from the others.
type schedule struct {
	limits   scheduleLimits
	spans    []*span
	first    *span // The span with the earliest record, or nil if that must be found again.
	released entry.Due

	stored entry.Schedule // As of the last flush.
	change *entry.ScheduleChange
}

// span is an [entry.Span] with the earliest of its records.
type span struct {
	first, next meta.Offset
	count       uint64
	known       []entry.Due // Sorted, and all before unread.
	unread      entry.Due   // None of the other records is due earlier. Only a scan of the shard finds them.
	scanning    bool        // The span must not grow.
}

func newSpan() *span { return &span{unread: entry.Due{Time: never}} }

func (s *span) earliest() entry.Due {
	if len(s.known) > 0 {
		return s.known[0]
	}
	return s.unread
}

func (s *span) summary() entry.Span {
	return entry.Span{First: s.first, Next: s.next, Count: s.count, Earliest: s.earliest().Time}
}

// add adds a record that follows all others in the shard.
func (s *span) add(d entry.Due, limit int) {
	if s.count == 0 {
		s.first = d.Offset
	}
	s.next, s.count = d.Offset+1, s.count+1
	if d.Compare(s.unread) >= 0 {
		return
	}
	i, _ := slices.BinarySearchFunc(s.known, d, entry.Due.Compare)
	s.known = slices.Insert(s.known, i, d)
	s.keep(limit)
}

// keep forgets all but the earliest n records.
func (s *span) keep(n int) {
	if len(s.known) > n {
		s.known, s.unread = s.known[:n], s.known[n]
	}
}

// join adds the span that follows.
func (s *span) join(o *span, limit int) {
	s.next, s.count = o.next, s.count+o.count
	if o.unread.Compare(s.unread) < 0 {
		s.unread = o.unread
	}
	s.known = slices.DeleteFunc(append(s.known, o.known...), func(d entry.Due) bool { return d.Compare(s.unread) >= 0 })
	slices.SortFunc(s.known, entry.Due.Compare)
	s.keep(limit)
	s.known = slices.Clone(s.known)
}

func newSchedule(stored entry.Schedule) schedule {
	c := schedule{limits: scheduleLimits{spans: entry.MaxSpans, known: 4096}, stored: stored, released: stored.Released}
	for _, s := range stored.Spans {
		c.spans = append(c.spans, &span{first: s.First, next: s.Next, count: s.Count, unread: entry.Due{Time: s.Earliest, Offset: s.First}})
	}
	return c
}

// edit returns the next entry's change.
func (c *schedule) edit() *entry.ScheduleChange {
	if c.change == nil {
		c.change = new(entry.ScheduleChange)
	}
	return c.change
}

// add makes a record wait. It returns false if later ones have been released already. With crowded, it
// avoids making the stored state larger.
func (c *schedule) add(d entry.Due, crowded bool) bool {
	var last *span
	if n := len(c.spans); n > 0 {
		last = c.spans[n-1]
	}
	if d.Compare(c.released) <= 0 || last != nil && d.Offset < last.next {
		return false
	}
	if last == nil || last.scanning || d.Offset-last.first >= meta.Offset(c.limits.known) && !crowded {
		if len(c.spans) >= c.limits.spans {
			c.joinClosest()
		}
		last = newSpan()
		c.spans = append(c.spans, last)
	}
	if c.first != nil && d.Compare(c.first.earliest()) < 0 {
		c.first = last
	}
	last.add(d, c.limits.known)
	change := c.edit()
	change.Deferred = appendRange(change.Deferred, doneRange(d.Offset))
	return true
}

// joinClosest joins the two neighbors that together take the least time to scan.
func (c *schedule) joinClosest() {
	at, width := 0, meta.MaxOffset
	for i, b := range c.spans[1:] {
		if a := c.spans[i]; !a.scanning && !b.scanning && b.next-a.first < width {
			at, width = i, b.next-a.first
		}
	}
	c.spans[at].join(c.spans[at+1], c.limits.known)
	c.spans, c.first = slices.Delete(c.spans, at+1, at+2), nil
}

// earliest returns the record that is due next. If known is false, it is only a lower bound.
func (c *schedule) earliest() (_ entry.Due, known bool) {
	if len(c.spans) == 0 {
		return entry.Due{Time: never}, false
	}
	if c.first == nil {
		c.first = slices.MinFunc(c.spans, func(a, b *span) int { return a.earliest().Compare(b.earliest()) })
	}
	return c.first.earliest(), len(c.first.known) > 0
}

// release ends the wait of the known record that earliest has returned.
func (c *schedule) release() {
	s, change := c.first, c.edit()
	c.released, s.known, s.count = s.known[0], s.known[1:], s.count-1
	change.Reopened = append(change.Reopened, doneRange(c.released.Offset))
	c.shrunk(s)
}

// advance moves the place of the last released record toward a time, as far as no record waits there.
func (c *schedule) advance(to meta.Micros) {
	first, _ := c.earliest()
	if d := (entry.Due{Time: min(to, first.Time) - 1}); d.Compare(c.released) > 0 {
		c.released = d
		c.edit()
	}
}

// spanOf returns the span in which a record waits, unless it was cancelled. Otherwise it returns nil.
func (c *schedule) spanOf(d entry.Due) *span {
	i := slices.IndexFunc(c.spans, func(s *span) bool { return s.first <= d.Offset && d.Offset < s.next })
	if i < 0 || d.Time == 0 || d.Compare(c.released) <= 0 {
		return nil
	}
	return c.spans[i]
}

// remove takes a record out of a span that is not being scanned. The record stays marked done.
func (c *schedule) remove(s *span, d entry.Due) {
	s.known, s.count = slices.DeleteFunc(s.known, func(o entry.Due) bool { return o == d }), s.count-1
	c.edit()
	c.shrunk(s)
}

func (c *schedule) shrunk(s *span) {
	c.first = nil
	if s.count == 0 {
		c.spans = slices.DeleteFunc(c.spans, func(o *span) bool { return o == s })
	}
}

// toScan returns the most urgent span that needs a scan, or nil. One does if a record that is not in
// memory may be due by a time, or if some of its records may have been trimmed.
func (c *schedule) toScan(by meta.Micros, start meta.Offset) (urgent *span) {
	for _, s := range c.spans {
		needed := s.first < start || len(s.known) == 0 && s.unread.Time <= by
		if needed && (urgent == nil || s.earliest().Compare(urgent.earliest()) < 0) {
			urgent = s
		}
	}
	return urgent
}

// scan finds the waiting records of a span again. Its method does not touch the machine. A schedule has
// at most one scan at a time.
type scan struct {
	onlyPurged bool // The records that are missing are a feed's copies from purged sources.

	from, until meta.Offset
	of, found   *span
	released    entry.Due
	limit       int
	cancelled   map[meta.Offset]bool
}

// beginScan forgets the records of a span, so none is released before [schedule.endScan].
func (c *schedule) beginScan(s *span, start meta.Offset, cancelled []entry.Due) *scan {
	s.keep(0)
	s.scanning = true
	return &scan{from: max(s.first, start), until: s.next, of: s, found: newSpan(), released: c.released, limit: c.limits.known, cancelled: offsetSet(cancelled)}
}

// see takes the next record of the shard. Its time is 0 if it is not delayed.
func (s *scan) see(d entry.Due) {
	if d.Time != 0 && d.Offset < s.until && d.Compare(s.released) > 0 && !s.cancelled[d.Offset] {
		s.found.add(d, s.limit)
	}
}

// endScan applies a scan if it is complete. Records that it has not found were trimmed or compacted.
func (c *schedule) endScan(s *scan, complete bool) {
	s.of.scanning = false
	if !complete {
		return
	}
	if s.of.summary() != s.found.summary() {
		change := c.edit()
		if !s.onlyPurged {
			change.Removed += s.of.count - min(s.of.count, s.found.count)
		}
	}
	*s.of = *s.found
	c.shrunk(s.of)
}

// flush returns what has changed since the last call, or nil.
func (c *schedule) flush() *entry.ScheduleChange {
	change := c.change
	if change == nil {
		return nil
	}
	before := c.stored.Spans
	c.change, c.stored = nil, entry.Schedule{Sequence: c.stored.Sequence + 1, Released: c.released}
	change.Schedule, change.Reopened = c.stored, joinRanges(change.Reopened)
	removeBelow := func(offset meta.Offset) {
		for ; len(before) > 0 && before[0].First < offset; before = before[1:] {
			change.Spans = append(change.Spans, entry.Span{First: before[0].First, Next: before[0].First})
		}
	}
	for _, s := range c.spans {
		now := s.summary()
		c.stored.Spans = append(c.stored.Spans, now)
		removeBelow(now.First)
		if len(before) == 0 || before[0] != now {
			change.Spans = append(change.Spans, now)
		}
		if len(before) > 0 && before[0].First == now.First {
			before = before[1:]
		}
	}
	removeBelow(meta.MaxOffset)
	return change
}

// forget frees the memory of the records that are due after a time.
func (c *schedule) forget(after meta.Micros) {
	for _, s := range c.spans {
		if n, _ := slices.BinarySearchFunc(s.known, entry.Due{Time: after}, entry.Due.Compare); n < len(s.known) {
			s.keep(n)
			s.known = append([]entry.Due(nil), s.known...)
		}
	}
}

// bytes returns about how much memory the schedule takes.
func (c *schedule) bytes() (n int) {
	for _, s := range c.spans {
		n += 128 + 16*cap(s.known)
	}
	return n
}

func doneRange(offset meta.Offset) entry.Range {
	return entry.Range{First: offset, Next: offset + 1, Failures: entry.Done}
}

// joinRanges sorts ranges and joins equal neighbors, in place.
func joinRanges(ranges []entry.Range) []entry.Range {
	slices.SortFunc(ranges, func(a, b entry.Range) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Failures, a.Failures))
	})
	joined := ranges[:0]
	for _, r := range ranges {
		joined = appendRange(joined, r)
	}
	return joined
}

// appendRange adds a range that does not begin before the last one. Only a gap that compaction has left
// can overlap another range, and its records stay done.
func appendRange(ranges []entry.Range, r entry.Range) []entry.Range {
	if n := len(ranges); n > 0 {
		if last := &ranges[n-1]; r.First < last.Next || r.First == last.Next && r.Failures == last.Failures && r.RetryAt == last.RetryAt {
			last.Next = max(last.Next, r.Next)
			return ranges
		}
	}
	return append(ranges, r)
}
