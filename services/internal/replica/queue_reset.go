package replica

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file keeps finished work from running again when a queue is reset or undeleted.

// resetKeepsCancellations reports whether a proposal resets a queue that has cancellations to keep.
func resetKeepsCancellations(p *Propose, held, want *Position) bool {
	isReset := held.Queue != nil && want.Queue != nil && want.Queue != held.Queue
	return p.KeepCancelled && isReset && len(held.Queue.Jobs.Cancelled) > 0
}

// withCancellationsOf returns the position of a queue after its reset, in which the cancelled jobs are done.
// Next is the end of the shard.
func (p Position) withCancellationsOf(before *Queue, next meta.Offset) Position {
	if p.Queue == nil || before == nil || len(before.Jobs.Cancelled) == 0 {
		return p
	}
	offsets := make([]meta.Offset, len(before.Jobs.Cancelled))
	for i, d := range before.Jobs.Cancelled {
		offsets[i] = d.Offset
	}
	slices.Sort(offsets)
	var done []entry.Range
	for _, offset := range slices.Compact(offsets) {
		done = append(done, entry.Range{First: offset, Next: offset + 1, Failures: entry.Done})
	}
	q := *p.Queue
	q.Ranges = MergeRanges(done, nil, p.Offset, next)
	q.Jobs.Incarnation = before.Jobs.Incarnation
	q.Jobs.Cancelled = before.Jobs.Cancelled
	p.Queue = q.measured()
	return p
}

// MayHaveForgottenCancellations reports whether the queue has had as many cancellations as a shard keeps.
func (q *Queue) MayHaveForgottenCancellations() bool {
	return len(q.Jobs.Cancelled) >= recentCancellations
}

// PauseQueuesEncoded pauses the queues of an encoded state for an undelete. With mark, it records the reason, which
// needs the feature "safe-defaults". It leaves out the pushes, which run only in the stream for which they were set.
func PauseQueuesEncoded(state []byte, mark bool) ([]byte, error) {
	s, err := DecodeState(state)
	if err != nil {
		return nil, err
	}
	changed := false
	for i := range s.table.positions {
		p := &s.table.positions[i]
		if p.Queue == nil || p.pushes() || p.Queue.Settings.Options.Paused {
			continue
		}
		q := *p.Queue
		q.Settings.Options.Paused = true
		q.Settings.Options.PausedByUndelete = mark
		s.table.countGroupBytes(-p.size())
		p.Queue = q.measured()
		s.table.countGroupBytes(p.size())
		changed = true
	}
	if !changed {
		return state, nil
	}
	return s.Encode(), nil
}
