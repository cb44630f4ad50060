package replica

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Transacted returns the offset up to which transactions have moved the position.
func (p *Position) Transacted() meta.Offset { return min(p.transacted, p.Offset) }

// noteReset stores the offset of a queue's reset in its metadata, for which clients have no use.
func (p *Position) noteReset() { p.Metadata = strconv.FormatUint(uint64(p.Offset), 10) }

// lastReset returns the offset to which a queue was last reset. Releases up to 0.5.0 do not store it.
func (p *Position) lastReset() (_ meta.Offset, known bool) {
	offset, err := strconv.ParseUint(p.Metadata, 10, 64)
	return meta.Offset(offset), err == nil && p.Queue != nil
}

// ClientMetadata returns the metadata that a client has committed with the position.
func (p *Position) ClientMetadata() string {
	if p.Queue != nil {
		return ""
	}
	if _, moved := p.gapStart(); moved {
		return ""
	}
	return p.Metadata
}

// SetBack returns the progress of a group or queue to an earlier position, or to the start of the shard if that is nil.
// A queue goes no further back than its last reset.
// Unlike [State.Rewind], it keeps the group with its settings and cancellations, and goes no further back than floor.
//
// Complete is false if some of the work since then will not be repeated, because its records are
// trimmed or the group has been reset.
func (s *State) SetBack(group string, earlier *Position, floor meta.Offset) (complete bool) {
	i, found := s.table.group(group)
	if !found {
		return true
	}
	now := s.table.positions[i]
	was := Position{Offset: s.start}
	complete = true
	if earlier != nil {
		was = *earlier
		complete = was.Offset >= s.start || was.Offset >= now.Offset
	}
	switch reset, known := now.lastReset(); {
	case known && earlier == nil:
		was.Offset = reset
	case known && now.resetSince(earlier):
		was = Position{Offset: reset}
		complete = s.start <= reset && reset <= earlier.Offset
	case earlier != nil && now.resetSince(earlier):
		was = Position{Offset: min(was.Offset, now.Offset)}
		complete = was.Offset <= s.start
	}
	next := now
	next.Offset = min(now.Offset, max(was.Offset, s.start, floor))
	if now.Queue != nil {
		next = next.withProgressOf(was.Queue, s.next)
	} else if next.Offset < now.Committed() {
		next.ahead = 0
		next.transacted = min(now.transacted, next.Offset)
		next.Metadata, next.LeaderEpoch = "", 0
		if next.Offset == was.Offset {
			next.Metadata, next.LeaderEpoch = was.ClientMetadata(), was.LeaderEpoch
		}
	}
	s.table.positions[i] = next
	s.table.countGroupBytes(next.size() - now.size())
	return complete
}

// resetSince reports whether a group is known to have been reset or created again after an earlier position.
func (p *Position) resetSince(earlier *Position) bool {
	if p.Queue != nil && earlier.Queue != nil {
		return p.Queue.Generation != earlier.Queue.Generation
	}
	return p.Offset < earlier.Offset
}

// withProgressOf returns the position of a queue with the finished and failed jobs of an earlier one, which may be nil.
func (p Position) withProgressOf(earlier *Queue, end meta.Offset) Position {
	if earlier == nil || !spansWithin(earlier.Schedule.Spans, end) {
		earlier = new(Queue)
	}
	q := *p.Queue
	q.Ranges = MergeRanges(earlier.Ranges, nil, p.Offset, end)
	q.Schedule = earlier.Schedule
	q.Schedule.Spans = slices.Clone(q.Schedule.Spans)
	q.Jobs.Outage = 0
	q.Jobs.Holds = nil
	if q.Jobs.Incarnation != 0 { // Jobs without one are not encoded.
		q.Jobs.Holds = replaceHolds(earlier.Jobs.Holds, nil, p.Offset, end)
	}
	known := dueSet(earlier.Jobs.Cancelled)
	var cancelled []entry.Range
	for _, d := range q.Jobs.Cancelled {
		if !known[d] {
			cancelled = append(cancelled, entry.Range{First: d.Offset, Next: d.Offset + 1, Failures: entry.Done})
			uncount(&q.Schedule, d)
		}
	}
	// The queue has forgotten the cancelled jobs that have come due since, and the earlier schedule would find them.
	if listed := dueSet(q.Jobs.Cancelled); q.Jobs.Incarnation != 0 {
		forgotten := slices.DeleteFunc(slices.Clone(earlier.Jobs.Cancelled), func(d entry.Due) bool { return listed[d] })
		q.Jobs.Cancelled = append(forgotten, q.Jobs.Cancelled...)
	}
	slices.SortFunc(cancelled, func(a, b entry.Range) int { return cmp.Compare(a.First, b.First) })
	p.Queue = &q
	return p.WithProgress(&entry.QueuePayload{Ranges: slices.Compact(cancelled)}, p.Offset, end, p.Time)
}

func dueSet(list []entry.Due) map[entry.Due]bool {
	set := make(map[entry.Due]bool, len(list))
	for _, d := range list {
		set[d] = true
	}
	return set
}

// MayHaveForgottenSince reports whether a queue has had as many cancellations as a shard keeps after an earlier
// position, which may be nil.
func (p *Position) MayHaveForgottenSince(earlier *Position) bool {
	if p.Queue == nil || !p.Queue.MayHaveForgottenCancellations() {
		return false
	}
	if earlier == nil || earlier.Queue == nil {
		return true
	}
	cancelled := p.Queue.Jobs.Cancelled
	return !slices.Contains(earlier.Queue.Jobs.Cancelled, cancelled[len(cancelled)-recentCancellations])
}

// uncount takes a cancelled record out of the count of its span. The next scan would otherwise report it as trimmed.
func uncount(s *entry.Schedule, d entry.Due) {
	if d.Time == 0 || d.Compare(s.Released) <= 0 {
		return
	}
	for i := range s.Spans {
		if span := &s.Spans[i]; span.First <= d.Offset && d.Offset < span.Next && span.Count > 1 {
			span.Count--
			return
		}
	}
}

// DropPendingPositions removes the positions that open transactions would commit.
func (s *State) DropPendingPositions() { s.transactions = s.transactions.WithoutPositions() }
