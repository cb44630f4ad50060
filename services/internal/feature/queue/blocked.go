package queue

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file counts the jobs of an ordered queue that wait for their key. Only the records have the keys, so it reads them,
// and keeps their summaries for the next count.

// blockedCount is the state of one count. As in a list of jobs, a job is blocked if an earlier one with its key has started.
type blockedCount struct {
	*tally
	leases []entry.Range
	holds  []entry.Range   // The postponed records.
	keys   map[uint64]bool // Of the started jobs that it has passed.

	oldestReady meta.Micros // Of the jobs that have not started and are not blocked.
}

// countBlocked moves the blocked jobs of a status out of the ready ones.
// storedReady is since when the oldest job with an earlier attempt is ready, or 0.
func (s *Service) countBlocked(ctx context.Context, c *Call, t *tally, leases []entry.Range, storedReady meta.Micros) {
	out := t.out
	mayHaveStarted := out.Leased+out.Delayed+out.Dying > out.Scheduled || storedReady != 0
	if out.Settings.Ordered != On || out.Ready() == 0 || !mayHaveStarted {
		return
	}
	count := blockedCount{tally: t, leases: leases, keys: map[uint64]bool{}, oldestReady: storedReady}
	for _, h := range t.st.Position.Queue.Jobs.Holds {
		if h.Serial == 0 {
			count.holds = append(count.holds, entry.Range{First: h.First, Next: h.Next, Failures: entry.Done})
		}
	}
	end := t.st.Tail - max(t.st.Hidden, t.st.Unstable)
	next := t.st.nextUnfinished(0)
	keyed := s.backlogs.open(s.host, c.Shard, t.st, true)
	defer s.backlogs.keep(keyed)
	for next < end {
		records := keyed.summaryAt(ctx, next, end)
		if records == nil {
			break
		}
		count.addSummary(records, end)
		next = t.st.nextUnfinished(records.next)
	}
	if next < end {
		out.Estimated = true
		return
	}
	if out.Blocked > 0 && (count.oldestReady != 0 || out.Ready() == 0) {
		out.OldestReady = count.oldestReady
	}
}

// addSummary takes the unfinished records of a summary that are below an offset.
func (b *blockedCount) addSummary(records *summary, end meta.Offset) {
	keys := records.keys
	for _, s := range records.stretches {
		for offset := s.first; offset < min(s.next, end); offset++ {
			if b.st.nextUnfinished(offset) == offset {
				b.add(offset, keys[offset-s.first], s)
			}
		}
		keys = keys[s.next-s.first:]
	}
}

// add takes the next unfinished record, which is part of a stretch.
func (b *blockedCount) add(offset meta.Offset, key uint64, s stretch) {
	for _, ranges := range [...][]entry.Range{b.leases, b.holds, b.st.Position.Queue.Ranges} {
		if rangeAt(ranges, offset).Failures != 0 {
			b.keys[key] = true
			return
		}
	}
	readySince := max(s.due, s.appended)
	switch {
	case s.due > b.st.Now:
	case key != 0 && b.keys[key]:
		b.out.Blocked++
	case b.oldestReady == 0 || readySince < b.oldestReady:
		b.oldestReady = readySince
	}
}
