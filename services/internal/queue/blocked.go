package queue

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file counts the jobs of an ordered queue that wait for their key. Only the records have the keys, so it reads them.

// blockedPages is how many pages of a shard a description reads for that.
const blockedPages = 8

// blockedCount is the state of one count. As in a list of jobs, a job is blocked if an earlier one with its key has started.
type blockedCount struct {
	*tally
	leases []entry.Range
	holds  []entry.Range   // The postponed records.
	keys   map[uint64]bool // Of the started jobs that it has passed.

	oldestReady meta.Micros // Of the jobs that have not started and are not blocked.
}

// countBlocked moves the blocked jobs of a status out of the ready ones. It reads up to c.Limit pages.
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
	for pages := 0; next < end && pages < c.Limit; pages++ {
		p, err := s.read(ctx, c.Queue, c.Shard, next, pageBytes)
		if err != nil {
			break
		}
		for i := range p.letters {
			if letter := &p.letters[i]; letter.ID < end && t.st.nextUnfinished(letter.ID) == letter.ID {
				count.add(letter, c.Shard.Stream.Internal())
			}
		}
		next = t.st.nextUnfinished(p.next)
	}
	if next < end {
		out.Estimated = true
		return
	}
	if out.Blocked > 0 && (count.oldestReady != 0 || out.Ready() == 0) {
		out.OldestReady = count.oldestReady
	}
}

// add takes the next unfinished record.
func (b *blockedCount) add(letter *Letter, redriven bool) {
	key := letter.keyHash()
	for _, ranges := range [...][]entry.Range{b.leases, b.holds, b.st.Position.Queue.Ranges} {
		if rangeAt(ranges, letter.ID).Failures != 0 {
			b.keys[key] = true
			return
		}
	}
	readySince := max(letter.due(), letter.AppendTime)
	if redriven {
		readySince = letter.Time
	}
	switch {
	case !redriven && letter.due() > b.st.Now:
	case key != 0 && b.keys[key]:
		b.out.Blocked++
	case b.oldestReady == 0 || readySince < b.oldestReady:
		b.oldestReady = readySince
	}
}
