package replica

import (
	"cmp"
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Queue is the stored state of a group in queue mode. Every record below the group's position is
// finished. A Queue is never modified, so states can share it.
type Queue struct {
	Settings   entry.QueueSettings
	Generation meta.LSN // The entry that created or last reset the queue.
	Removed    uint64   // The number of records below the position that were trimmed unfinished.
	// Ranges are the records from the position on that are done or have failed, in order. The
	// record at the position is not done, unless a span of the schedule holds the position back.
	Ranges   []entry.Range
	Schedule entry.Schedule
	Jobs     entry.Jobs

	size int // The length of the encoding, with the options of the settings.
}

// maxRangeSize is the longest encoding of a range.
const maxRangeSize = 9 + 9 + 3 + 9

func (q Queue) measured() *Queue {
	q.size = len(q.append(q.Settings.AppendTo(make([]byte, 0, q.size+128)))) - plainSettingsSize
	return &q
}

func (q *Queue) append(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(le.AppendUint64(b, uint64(q.Generation)), q.Removed)
	return entry.AppendRanges(q.Jobs.AppendTo(q.Schedule.AppendTo(b)), q.Ranges)
}

func decodeQueue(d *entry.Decoder, settings entry.QueueSettings) *Queue {
	return Queue{Settings: settings, Generation: meta.LSN(d.U64()), Removed: d.U64(), Schedule: d.Schedule(), Jobs: d.Jobs(), Ranges: d.Ranges()}.measured()
}

// within reports whether all ranges lie between two offsets. The queue may be nil.
func (q *Queue) within(first, next meta.Offset) bool {
	if q != nil && (!spansWithin(q.Schedule.Spans, next) || len(q.Jobs.Holds) > 0 && q.Jobs.Holds[len(q.Jobs.Holds)-1].Next > next) {
		return false
	}
	return q == nil || len(q.Ranges) == 0 || first <= q.Ranges[0].First && q.Ranges[len(q.Ranges)-1].Next <= next
}

// WithProgress returns the position after a queue entry that was appended at a time, in a shard
// that holds the offsets from start to next. It moves past the records that are done or trimmed.
func (p Position) WithProgress(c *entry.QueuePayload, start, next meta.Offset, at meta.Micros) Position {
	if p.Queue == nil {
		return p
	}
	q, wasOrdered := *p.Queue, p.Queue.Settings.Options.Ordered
	if c.Schedule != nil && q.precedes(c.Schedule) {
		q.reschedule(c.Schedule, p.Offset, next)
	}
	q.Settings, q.Ranges = cmp.Or(c.Settings, q.Settings), MergeRanges(q.Ranges, c.Ranges, p.Offset, next)
	p.Queue = &q
	if p.Offset < start {
		q.Removed += p.notDone(0, start)
		p.Offset, q.Ranges = start, MergeRanges(q.Ranges, nil, start, next)
	}
	if len(q.Ranges) > 0 && q.Ranges[0].First == p.Offset && q.Ranges[0].Failures == entry.Done {
		if spans := q.Schedule.Spans; len(spans) > 0 && spans[0].First < q.Ranges[0].Next {
			p.Offset = max(p.Offset, spans[0].First)
			q.Ranges[0].First = p.Offset
		} else {
			p.Offset, q.Ranges = q.Ranges[0].Next, q.Ranges[1:]
		}
	}
	q.updateJobs(c, wasOrdered, p.Offset, next)
	p.Queue, p.Time = q.measured(), at
	return p
}

// Unfinished counts the offsets from first up to next that the group has not finished.
func (p *Position) Unfinished(first, next meta.Offset) uint64 {
	scheduled, _ := p.Queue.Scheduled(first, next)
	return p.notDone(first, next) + scheduled
}

// notDone is Unfinished without the records that wait for their time.
func (p *Position) notDone(first, next meta.Offset) uint64 {
	first = max(first, p.Offset)
	n := max(first, next) - first
	if p.Queue != nil {
		for _, r := range p.Queue.Ranges {
			if from, to := max(r.First, first), min(r.Next, next); from < to && r.Failures == entry.Done {
				n -= to - from
			}
		}
	}
	return uint64(n)
}

// MergeRanges returns the union of two sorted lists between the offsets at and end. Where both
// lists have a record, the one with more failures counts. Equal neighbors are joined.
func MergeRanges(a, b []entry.Range, at, end meta.Offset) (merged []entry.Range) {
	for at < end {
		piece := entry.Range{First: at, Next: end}
		for _, list := range [...]*[]entry.Range{&a, &b} {
			for len(*list) > 0 && (*list)[0].Next <= at {
				*list = (*list)[1:]
			}
			if len(*list) == 0 {
				continue
			}
			r := (*list)[0]
			if r.First > at {
				piece.Next = min(piece.Next, r.First)
				continue
			}
			if piece.Next = min(piece.Next, r.Next); r.Failures > piece.Failures {
				piece.Failures, piece.RetryAt = r.Failures, r.RetryAt
			}
		}
		if piece.Failures == entry.Done {
			piece.RetryAt = 0
		}
		last := len(merged) - 1
		if last >= 0 && merged[last].Next == at && merged[last].Failures == piece.Failures && merged[last].RetryAt == piece.RetryAt {
			merged[last].Next = piece.Next
		} else if piece.Failures > 0 {
			merged = append(merged, piece)
		}
		at = piece.Next
	}
	return merged
}

// ErrQueueChanged refuses progress that was computed for another leader epoch, or for a queue that
// has been reset or deleted since.
var ErrQueueChanged = meta.Errorf(meta.ErrUnavailable, "the queue was reset or deleted, or its shard has a new leader: try again")

// proposeProgress appends acknowledgements and failed attempts. The leases that justify them are
// in the caller's memory, so they are only accepted in the epoch and the generation that it names.
func (r *Replica) proposeProgress(p *Propose) {
	c, err := entry.DecodeQueue(p.Bytes)
	if err != nil || len(p.Bytes) > entry.MaxPayload {
		r.refuse(p.ID, meta.Invalidf("queue progress of %d bytes is too large or invalid: %v", len(p.Bytes), err))
		return
	}
	held, t := r.d.position(c.Group), r.d.tail
	want := held.WithProgress(&c, t.start, t.next, 0)
	switch err := r.admit(&held, &want); {
	case r.closed():
		r.negative(p.ID, meta.Errorf(meta.ErrUnavailable, "shard %s: %w", r.shard, errClosed), false)
	case held.Queue == nil || held.Queue.Generation != p.LSN || p.Epoch != r.epoch || p.Lineage != r.d.lineage:
		r.negative(p.ID, ErrQueueChanged, false)
	case c.Schedule != nil && (!held.Queue.precedes(c.Schedule) || !spansWithin(want.Queue.Schedule.Spans, t.next)):
		r.negative(p.ID, ErrQueueChanged, false)
	case err != nil:
		r.negative(p.ID, err, false)
	default:
		r.command(p, entry.Queue, p.Bytes)
	}
}
