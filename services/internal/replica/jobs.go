package replica

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file applies a queue's entries to its [entry.Jobs].

// recentCancellations is the number of cancellations that are kept only for lookups.
const recentCancellations = 1000

// maxHoldSize is the longest encoding of a hold.
const maxHoldSize = 9 + 9 + 10 + 5 + 9 + 1

// updateJobs changes a copy of a queue that has the rest of an entry already. It leaves the slices that the
// copy shares as they are.
func (q *Queue) updateJobs(p *entry.QueuePayload, wasOrdered bool, position, next meta.Offset) {
	j := &q.Jobs
	if len(j.Holds) > 0 {
		ended := make([]entry.Hold, len(p.Ranges))
		for i, r := range p.Ranges {
			ended[i] = entry.Hold{First: r.First, Next: r.Next}
		}
		j.Holds = replaceHolds(j.Holds, ended, position, next)
	}
	isLease := func(h entry.Hold) bool { return h.Serial != 0 }
	if c := p.Jobs; c != nil {
		if c.Incarnation != j.Incarnation || c.Lineage != j.Lineage {
			j.Holds = slices.DeleteFunc(j.Holds, isLease)
		}
		j.Incarnation, j.Lineage, j.Outage = c.Incarnation, c.Lineage, c.Outage
		j.Holds = replaceHolds(j.Holds, c.Holds, position, next)
		j.Cancelled = append(slices.Clip(j.Cancelled), c.Cancelled...)
		j.Locks.Origin, j.Locks.Version = c.Locks.Origin, c.Locks.Version
		if len(c.Locks.Keys)+len(c.Unlocked) > 0 {
			j.Locks.Keys = append(KeysWithout(j.Locks.Keys, c.Unlocked), c.Locks.Keys...)
			slices.Sort(j.Locks.Keys)
			j.Locks.Keys = slices.Compact(j.Locks.Keys)
		}
	}
	if q.Settings.Options.Ordered != wasOrdered {
		j.Holds, j.Locks = slices.DeleteFunc(j.Holds, isLease), entry.KeyLocks{}
	}
	// Without its cancellation, a scan of the schedule would find a delayed record again.
	obsolete := func(d entry.Due) bool {
		return d.Time == 0 || d.Offset < position || d.Compare(q.Schedule.Released) <= 0
	}
	if old := j.Cancelled[:max(len(j.Cancelled)-recentCancellations, 0)]; slices.ContainsFunc(old, obsolete) {
		j.Cancelled = append(slices.DeleteFunc(slices.Clone(old), obsolete), j.Cancelled[len(old):]...)
	}
	if len(j.Holds)+len(j.Cancelled) == 0 && j.Outage == 0 && j.Locks.Version == 0 {
		*j = entry.Jobs{}
	}
}

// withLocksOf returns a queue after its reset, which does not end the leases of redriven records. Both may be nil.
func (q *Queue) withLocksOf(before *Queue) *Queue {
	if q == nil || before == nil || len(before.Jobs.Locks.Keys) == 0 {
		return q
	}
	reset := *q
	reset.Jobs = entry.Jobs{Incarnation: before.Jobs.Incarnation, Locks: before.Jobs.Locks}
	return reset.measured()
}

// clipJobs drops what a copy of a queue knows of the records from an offset on.
func (q *Queue) clipJobs(next meta.Offset) {
	q.Jobs.Holds = replaceHolds(q.Jobs.Holds, nil, 0, next)
	q.Jobs.Cancelled = slices.DeleteFunc(slices.Clone(q.Jobs.Cancelled), func(d entry.Due) bool { return d.Offset >= next })
}

// KeysWithout returns a copy of keys that lacks those of a sorted list.
func KeysWithout(keys, sorted []uint64) (rest []uint64) {
	for _, key := range keys {
		if _, found := slices.BinarySearch(sorted, key); !found {
			rest = append(rest, key)
		}
	}
	return rest
}

// replaceHolds returns a new list of the holds between the offsets at and end, in which changes replace the old ones.
func replaceHolds(old, changes []entry.Hold, at, end meta.Offset) (holds []entry.Hold) {
	add := func(h entry.Hold, before meta.Offset) {
		first := max(h.First, at)
		if h.Serial != 0 {
			h.Serial += uint64(first - h.First)
		}
		h.First, h.Next = first, min(h.Next, before, end)
		if h.First < h.Next && (h.Serial != 0 || h.Until != 0) {
			holds = append(holds, h)
		}
	}
	for _, c := range changes {
		for ; len(old) > 0 && old[0].First < c.First; old = old[1:] {
			if add(old[0], c.First); old[0].Next > c.First {
				break
			}
		}
		add(c, end)
		at = max(at, c.Next)
	}
	for _, h := range old {
		add(h, end)
	}
	return holds
}

// jobsGrowth returns the most bytes that an entry can add to the encoded jobs of its queue. An entry that
// ends a hold has a change, even if that is empty.
func jobsGrowth(p *entry.QueuePayload) int {
	c := p.Jobs
	if c == nil {
		return 0
	}
	return maxHoldSize*(2+len(p.Ranges)+2*len(c.Holds)) + 18*len(c.Cancelled) + 8*len(c.Locks.Keys)
}
