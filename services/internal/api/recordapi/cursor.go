package recordapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// cursor is the position and the remaining limits of one client's read of one shard.
type cursor struct {
	*state
	caller    api.Caller
	target    api.Target
	id        meta.ShardID
	reader    *reader.Cursor
	selection selection
	lineage   meta.Lineage // The lineage that every page must have; 0 for any.
	clamp     bool         // Skip forward if the position has been trimmed.
	relative  bool         // Nothing has been read yet, and the client did not name an offset.
	gaps      bool         // A page may span gaps.
	pageSize  int64        // The size of the next page, if that is above pageBytes.

	leader meta.BrokerID // Set if the reader is from [cursor.openCaughtUp].

	allowGaps   bool
	ignoreClose bool // See [ReadRequest.IgnoreClose].
	stopInGap   bool // See [ReadRequest.StopInGap].

	order keyOrder
}

// openCursor authorizes and validates a read and finds its start. The caller closes the reader.
func (s Records) openCursor(ctx context.Context, by api.Caller, r *ReadRequest) (*cursor, error) {
	c, err := s.openCursorOnce(ctx, by, r)
	// An offset above 0 may belong to the deleted stream, so it is not tried on a successor.
	if s.core.ForgetDeleted(r.Stream, err) && (r.Start.Origin != FromOffset || r.Start.Offset == 0) {
		return s.openCursorOnce(ctx, by, r)
	}
	return c, err
}

func (s Records) openCursorOnce(ctx context.Context, by api.Caller, r *ReadRequest) (*cursor, error) {
	if r.Wait < 0 {
		return nil, meta.Invalidf("wait %v is negative: use 0 or more", r.Wait)
	}
	t, id, err := s.core.FindShard(ctx, by, access.Read, r.ShardRef)
	if err != nil {
		return nil, err
	}
	c := &cursor{state: s.state, caller: by, target: t, id: id, selection: newSelection(r), clamp: r.Clamp, gaps: r.AllowGaps && t.Config.MayHaveGaps()}
	c.ignoreClose, c.allowGaps, c.stopInGap = r.IgnoreClose, r.AllowGaps, r.StopInGap
	c.orderFor(r.Reader)
	c.reader = s.openNear(ctx, id, r)
	if c.reader == nil {
		c.reader, c.leader = c.openCaughtUp(ctx, r)
	}
	switch origin := r.Start.Origin; {
	case c.reader != nil:
	case origin == FromOffset:
		c.reader, err = s.openArchived(ctx, id, min(r.Start.Offset, meta.MaxOffset))
	case origin == FromTime, origin == FromStart:
		c.reader, err = s.openArchived(ctx, id, 0)
	default: // Only the leader knows the tail.
		c.reader, err = s.broker.Reads().Open(ctx, id)
	}
	if err != nil {
		return nil, t.Explain(err)
	}
	if err := c.seek(ctx, r); err != nil {
		c.reader.Close()
		return nil, t.Explain(s.core.WithCut(ctx, id, err))
	}
	return c, nil
}

// seek turns the request's start into an offset within the shard.
func (c *cursor) seek(ctx context.Context, r *ReadRequest) error {
	ends, err := c.reader.Ends()
	if err != nil {
		return err
	}
	from := &c.selection.from
	c.relative = r.Start.Origin != FromOffset
	switch r.Start.Origin {
	case FromOffset:
		if r.Lineage != nil {
			if ends, err = c.checkLineage(ctx, ends, *r.Lineage, r.Start.Offset); err != nil {
				return err
			}
			c.lineage = ends.Lineage
		}
		if err := api.ValidateOffset(r.Start.Offset); err != nil && !c.clamp {
			return err
		}
		*from = min(r.Start.Offset, meta.MaxOffset)
	case FromTime:
		*from, err = c.reader.FindTime(ctx, ceilMicros(r.Start.Time))
		*from = max(*from, ends.Start)
		return err
	case BeforeTail:
		count, err := c.reader.SpanOfLast(ctx, min(meta.Offset(r.Start.Count), meta.MaxOffset))
		if err != nil {
			return err
		}
		if c.target.Config.MayHaveGaps() {
			*from, err = c.reader.FindLast(ctx, uint64(count))
			return err
		}
		*from = ends.Tail - min(count, ends.Tail-ends.Start)
	case FromStart:
		*from = ends.Start
	case FromTail:
		*from = ends.Stable() // Otherwise the reader would get only a part of an open transaction.
	}
	if *from > ends.Tail {
		if ends, err = c.reader.Confirmed(ctx); err != nil {
			return err
		}
	}
	if *from < ends.Start || *from > ends.Tail {
		if !c.clamp {
			return c.outOfRange(ctx, ends)
		}
		*from = min(max(*from, ends.Start), ends.Tail)
	}
	return nil
}

// checkLineage refuses a position of another lineage than the shard's, unless it is at or below
// the offset at which the two diverged. It returns the ends that it judged by.
func (c *cursor) checkLineage(ctx context.Context, ends broker.Ends, asked meta.Lineage, at meta.Offset) (broker.Ends, error) {
	if asked == ends.Lineage {
		return ends, nil
	}
	ends, err := c.reader.Confirmed(ctx)
	if err != nil || asked == ends.Lineage {
		return ends, err
	}
	valid, err := c.broker.Continues(ctx, c.id, asked, ends.Lineage, at)
	if err == nil && !valid {
		err = &api.Rewound{Asked: asked, Current: ends.Lineage}
	}
	return ends, err
}

// sameLineage ends a read whose shard has changed its lineage since the read began. The client's
// next request has its position checked against the cut.
func (c *cursor) sameLineage(e broker.Ends) error {
	if c.lineage != 0 && c.lineage != e.Lineage {
		return meta.Errorf(meta.ErrUnavailable, "shard %s began a new lineage during the read: try again from the same offset and lineage", c.id)
	}
	return nil
}

// outOfRange returns the error for a start outside the shard. If only the end of the archive is
// known, it asks the leader for the real end.
func (c *cursor) outOfRange(ctx context.Context, ends broker.Ends) error {
	if ends.Open && !c.reader.Asleep() {
		confirmed, err := c.reader.Confirmed(ctx)
		if other, ok := errors.AsType[*meta.NotLeader](err); ok && other.Address != "" {
			return err
		}
		if err == nil {
			ends = confirmed
		}
	}
	return &meta.OffsetOutOfRange{Asked: c.selection.from, Start: ends.Start, End: ends.Tail}
}

// ceilMicros rounds up to the resolution of append times.
func ceilMicros(t time.Time) meta.Micros { return meta.MicrosOf(t.Add(time.Microsecond - 1)) }

// empty returns a page without records that has the shard's current ends.
func (c *cursor) empty() (*Page, error) {
	ends, err := c.reader.Ends()
	if err != nil {
		return nil, err
	}
	return c.newPage(ends), c.sameLineage(ends)
}

func (c *cursor) newPage(e broker.Ends) *Page {
	page := &Page{
		Incarnation: c.id.Incarnation, Lineage: e.Lineage, Shard: c.id.Shard, Shards: c.target.Shards,
		Offset: c.selection.from, Next: c.selection.from, Start: e.Start, Gaps: c.gaps, Ordered: c.ordered(),
	}
	if c.leader != "" {
		page.leader = &meta.NotLeader{Leader: c.leader}
	}
	if !e.Open {
		page.Tail, page.TailKnown, page.Closed, page.Hidden, page.Unstable = e.Tail, true, e.Closed, e.Hidden, e.Unstable
	}
	return page
}

// reserve takes the memory for the next page before it is read. A page has at least one batch, whatever its size.
func (c *cursor) reserve(ctx context.Context, size int64) (budget.Reservation, error) {
	from := c.selection.from
	records := int64(c.selection.space / recordOverhead)
	if ends, err := c.reader.Ends(); err == nil && !ends.Open {
		if from >= ends.Stable() { // A reader at the tail must not wait behind large reads.
			return budget.Reserve(ctx, budget.Local, 0)
		}
		records = min(records, int64(ends.Tail-from))
	}
	if c.selection.batches {
		records = 0
	}
	source, firstBatch := budget.Local, c.reader.Peek(from)
	if firstBatch == 0 && !c.reader.Near(from) { // Otherwise the batch is one of the small ones that the index joins.
		firstBatch = max(c.target.Effective.BatchLimit(), batch.MaxBatch)
		if c.reader.Archived(from) {
			source = budget.Remote
		}
	}
	return budget.Reserve(ctx, source, budget.Copies*max(size, int64(firstBatch))+sentRecordOverhead*records)
}

// reserveSearch takes the memory for a search that reads one page at a time, until release is called.
func (s *state) reserveSearch(ctx context.Context) (release func(), _ error) {
	ctx, _ = s.core.Server().BeginResponse(ctx) // It keeps nothing, so it needs no release.
	reserved, err := budget.Reserve(ctx, budget.Remote, batch.MaxBatch)
	return func() { reserved.Keep(0) }, err
}

// next reads the next page, which is empty at the tail. done reports that a limit or the end of a
// closed shard was reached.
func (c *cursor) next(ctx context.Context) (page *Page, done bool, err error) {
	sel := &c.selection
	if sel.full() {
		page, err = c.empty()
		return page, true, err
	}
	size := min(max(c.pageSize, pageBytes), c.core.PageLimit(c.id.Stream.Namespace))
	if sel.bytes != unlimited {
		size = min(size, sel.bytes)
	}
	reserved, err := c.reserve(ctx, size)
	if err != nil {
		return nil, false, err
	}
	defer func() { reserved.Keep(page.memory()) }()
	read := c.reader.ReadRun
	if c.gaps {
		read = c.reader.Read
	}
	stored, err := read(ctx, sel.from, int(size))
	if outside, ok := errors.AsType[*meta.OffsetOutOfRange](err); ok && sel.from < outside.Start && (c.clamp || c.relative) {
		sel.from = outside.Start // The shard was trimmed after the position was found.
		stored, err = read(ctx, sel.from, int(size))
		stored.Start = max(stored.Start, outside.Start) // The replica may not have heard of that yet.
	}
	if err == nil {
		err = c.sameLineage(stored.Ends)
	}
	if err != nil {
		return nil, false, err
	}
	allowed, err := c.inKeyOrder(ctx, stored.Entries)
	if err != nil {
		return nil, false, err
	}
	c.relative = false
	c.gaps = c.gaps || c.allowGaps && len(stored.Aborted) > 0
	page = c.newPage(stored.Ends)
	done, err = sel.take(c.codec, allowed, page)
	if n := len(stored.Entries); err == nil && (n == 0 || sel.from == reader.NextOffset(stored.Entries[n-1])) {
		sel.from, page.Next = stored.Next, stored.Next // A gap may follow the last batch.
	}
	c.reader.Unread(&stored, sel.from)
	return page, done || page.Final() && !c.ignoreClose, err
}

// wait waits for a record after the cursor's position, or for the close of the shard, for at most
// limit. It keeps the stream from expiring meanwhile. woken is false if the time ran out or ctx ended.
func (c *cursor) wait(ctx context.Context, limit time.Duration) (woken bool, err error) {
	wait := c.reader.WaitOrClosed
	if c.ignoreClose {
		wait = c.reader.Wait
	}
	if c.order.held != 0 {
		wait = c.awaitKeyOrder
	}
	for ; limit > 0 && !woken && ctx.Err() == nil; limit -= c.broker.Expiry().Interval(&c.target.StreamRow) {
		if err := c.core.Renew(ctx, &c.target); err != nil {
			return false, err
		}
		step, cancel := context.WithTimeout(ctx, min(limit, c.broker.Expiry().Interval(&c.target.StreamRow)))
		err := wait(step, c.selection.from)
		woken = step.Err() == nil
		cancel()
		if err != nil {
			return false, err
		}
	}
	return woken, nil
}
