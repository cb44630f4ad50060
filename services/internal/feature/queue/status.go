package queue

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file counts the jobs of a queue in one shard. The figures do not depend on workers, and wake no shard.

// ShardStatus describes a queue in one shard.
type ShardStatus struct {
	Shard        uint32
	Settings     Settings
	Position     meta.Offset // Every record below it is finished.
	Start, Tail  meta.Offset
	Unfinished   uint64 // The records in the shard that are not done, including those never delivered.
	Leased       uint64
	Delayed      uint64
	Retrying     uint64      // The part of Delayed that waits because of a failure.
	Scheduled    uint64      // The part of Delayed that waits for the time in a header.
	NextDue      meta.Micros // None of those is due earlier.
	OldestReady  meta.Micros // Since when the oldest of the ready records is ready, or 0.
	Dying        uint64      // Records that wait to be stored as dead letters.
	Blocked      uint64      // Records that wait for a started one with their key. See [StatusRequest.CountBlocked].
	Removed      uint64      // Records that were trimmed or compacted before they were finished.
	ProbingUntil meta.Micros // It is 0 unless the shard is probing.
	AtLimit      bool        // New records wait because too many are unfinished.
	LowOnSpace   bool        // They would wait even with a higher Settings.MaxUnfinished; see [State.Crowded].
	Estimated    bool        // Some records were not read, and count as ready.

	ForgotCancellations bool // See [replica.Queue.MayHaveForgottenCancellations].

	Push            Push
	PausedByRestore bool // Settings.Paused does not include this.
}

// Ready returns the number of records that wait only for a worker, the rate limit or the end of a pause.
func (s *ShardStatus) Ready() uint64 {
	return s.Unfinished - min(s.Unfinished, s.Leased+s.Delayed+s.Dying+s.Blocked)
}

func (s *ShardStatus) noteReady(since meta.Micros) {
	s.OldestReady = min(cmp.Or(s.OldestReady, since), since)
}

func (s *ShardStatus) addScheduled(n uint64, due meta.Micros) {
	s.Delayed, s.Scheduled, s.NextDue = s.Delayed+n, s.Scheduled+n, min(cmp.Or(s.NextDue, due), due)
}

// status implements [StatusRequest].
func (s *Service) status(ctx context.Context, c *Call, r StatusRequest) (reply Reply[StatusResult], _ error) {
	st, err := s.host.Peek(ctx, c.Shard, c.Queue.Group)
	if err != nil {
		return reply, err
	}
	p := &st.Position
	reply.Refusal = Refusal{Missing: p.Queue == nil, ConsumerGroup: p.Queue == nil && p.Group != ""}
	t := tally{st: &st, out: &reply.Result.ShardStatus, now: meta.MicrosOf(time.Now()), backlog: s.backlogs.open(s.host, c.Shard, &st, false)}
	out, held := t.out, st.leases()
	if l := s.find(c.Shard, c.Queue.Group); l != nil && !reply.Missing {
		held = l.observe(&st, out)
	} else if NeedsLane(&st) || awaitsTrim(c.Shard, &st) {
		s.Resume(c.Queue, c.Shard)
	}
	out.Shard, out.Position, out.Start, out.Tail = c.Shard.Shard, max(p.Offset, st.Start), st.Start, st.Tail
	out.Unfinished = p.Unfinished(st.Start, st.Tail-st.Hidden)
	q := cmp.Or(p.Queue, new(replica.Queue))
	reply.Result.Next = st.Start
	if !reply.Missing {
		reply.Result.Next = st.nextUnfinished(0)
		out.ForgotCancellations = q.MayHaveForgottenCancellations()
		out.Settings, out.Removed = settingsOf(q.Settings), q.Removed+p.Unfinished(0, st.Start)
		out.Push = q.Settings.Options.Push
		out.PausedByRestore = PausedByRestore(out.Push, s.host.Cluster(), c.Shard, c.Queue.Group)
	}
	if until := q.Jobs.Outage + micros(out.Settings.Grace()); q.Jobs.Outage != 0 && until > t.now {
		out.ProbingUntil = until
	}
	if c.Shard.Stream.Internal() && c.Shard.Shard == lettersShard {
		return reply, nil
	}
	undelivered := t.countStored(q, held)
	storedReady := out.OldestReady
	out.AtLimit = out.AtLimit || !reply.Missing && out.Delayed+out.Dying >= uint64(out.Settings.MaxUnfinished)
	ctx, cancel := context.WithTimeout(ctx, r.Read)
	defer cancel()
	t.countUndelivered(ctx, undelivered)
	t.countSpans(ctx, q)
	if r.CountBlocked {
		s.countBlocked(ctx, c, &t, held, storedReady)
	}
	if r.Read > 0 {
		s.backlogs.keep(t.backlog)
	}
	return reply, nil
}

// leases returns the records that the log has as leased.
func (st *State) leases() (held []entry.Range) {
	if st.Position.Queue == nil || !st.ownsLeases() {
		return nil
	}
	for _, h := range st.Position.Queue.Jobs.Holds {
		if h.Serial != 0 {
			held = append(held, entry.Range{First: h.First, Next: h.Next, Failures: entry.Done})
		}
	}
	return held
}

// observe adds what only a lane knows to a status, and returns the leased records.
func (l *lane) observe(st *State, out *ShardStatus) (held []entry.Range) {
	l.mu.Lock()
	defer l.unlock()
	current, _, err := l.refresh()
	if err != nil {
		return st.leases()
	}
	if current.Tail > st.Tail {
		st.Tail, st.Hidden = current.Tail, 0
	}
	m := l.machine
	st.Position, st.Start, out.AtLimit = current.Position, current.Start, m.full()
	out.LowOnSpace = out.AtLimit && (m.crowded || m.tight) && len(m.slots) >= crowdedLimit
	for offset, s := range m.slots {
		if s.state == leased {
			held = append(held, doneRange(offset))
		}
	}
	return joinRanges(append(held, st.leases()...))
}

// tally fills in the figures of a status.
type tally struct {
	st      *State
	out     *ShardStatus
	now     meta.Micros // By the clock of leases and retries. Due times follow st.Now.
	backlog *backlog
}

// countStored counts the records of which the state says enough. It returns the other unfinished ones, apart from
// those of the schedule.
func (t *tally) countStored(q *replica.Queue, leases []entry.Range) (rest []entry.Range) {
	var postponed []entry.Range
	for _, h := range q.Jobs.Holds {
		r := entry.Range{First: h.First, Next: h.Next, RetryAt: h.Until}
		if h.Failed {
			r.Failures = 1
		}
		if h.Serial == 0 {
			postponed = append(postponed, r)
		}
	}
	for at, next := t.out.Position, meta.Offset(0); at < t.st.Tail-t.st.Hidden; at = next {
		r, lease, wait := rangeAt(q.Ranges, at), rangeAt(leases, at), rangeAt(postponed, at)
		next = min(r.Next, lease.Next, wait.Next, t.st.Tail-t.st.Hidden)
		switch n, until := uint64(next-at), cmp.Or(wait.RetryAt, r.RetryAt); {
		case r.Failures == entry.Done:
		case lease.Failures != 0:
			t.out.Leased += n
		case r.Failures > 0 && isDying(r, q.Settings):
			t.out.Dying += n
		case until > t.now && retries(r, wait.RetryAt != 0, wait.Failures != 0):
			t.out.Delayed, t.out.Retrying = t.out.Delayed+n, t.out.Retrying+n
		case until > t.now:
			t.out.Delayed += n
		case until != 0:
			t.out.noteReady(until)
		default:
			rest = appendRange(rest, entry.Range{First: at, Next: next})
		}
	}
	return rest
}

// rangeAt returns the range that has an offset. If none does, it returns the gap up to the next one.
func rangeAt(ranges []entry.Range, at meta.Offset) entry.Range {
	i, _ := slices.BinarySearchFunc(ranges, at+1, func(r entry.Range, o meta.Offset) int { return cmp.Compare(r.Next, o) })
	switch {
	case i == len(ranges):
		return entry.Range{First: at, Next: meta.MaxOffset}
	case ranges[i].First > at:
		return entry.Range{First: at, Next: ranges[i].First}
	}
	return ranges[i]
}

// add counts n records of a stretch.
func (t *tally) add(s stretch, n uint64) {
	if s.due > t.st.Now {
		t.out.addScheduled(n, s.due)
	} else {
		t.out.noteReady(max(s.due, s.appended))
	}
}

// countUndelivered reads records to tell the ready ones from those that are delayed, aborted or compacted.
func (t *tally) countUndelivered(ctx context.Context, ranges []entry.Range) {
	for _, r := range ranges {
		var found uint64
		end := t.backlog.visit(ctx, r.First, r.Next, func(s stretch) {
			found += uint64(s.next - s.first)
			t.add(s, uint64(s.next-s.first))
		})
		t.out.Unfinished -= uint64(end-r.First) - found
		if end < r.Next {
			t.out.Estimated = true
			return
		}
	}
}

// countSpans counts the records of the schedule. It reads the spans in which some are due or were trimmed.
func (t *tally) countSpans(ctx context.Context, q *replica.Queue) {
	var cancelled map[meta.Offset]bool
	for _, span := range q.Schedule.Spans {
		if span.Next <= t.st.Start {
			continue
		} else if span.First >= t.st.Start && span.Earliest > t.st.Now {
			t.out.addScheduled(span.Count, span.Earliest)
			continue
		}
		if cancelled == nil {
			cancelled = offsetSet(q.Jobs.Cancelled)
		}
		left := span.Count
		end := t.backlog.visit(ctx, max(span.First, t.st.Start), span.Next, func(s stretch) {
			for d := (entry.Due{Time: s.due, Offset: s.first}); d.Time != 0 && d.Offset < s.next && left > 0; d.Offset++ {
				if d.Compare(q.Schedule.Released) > 0 && !cancelled[d.Offset] {
					t.add(s, 1)
					left--
				}
			}
		})
		if end == span.Next {
			t.out.Unfinished, t.out.Removed = t.out.Unfinished-min(left, t.out.Unfinished), t.out.Removed+left
		} else if left > 0 {
			t.out.Estimated = true
			t.add(stretch{due: span.Earliest}, left)
		}
	}
}

func offsetSet(list []entry.Due) map[meta.Offset]bool {
	set := make(map[meta.Offset]bool, len(list))
	for _, d := range list {
		set[d.Offset] = true
	}
	return set
}
