package meta

import (
	"cmp"
	"slices"
)

// Fork says how much a lineage of a shard has in common with an earlier one.
type Fork struct {
	Lineage Lineage `json:"lineage"` // the earlier one
	// Next is the offset below which both are proven to have the same records.
	Next Offset `json:"next"`
	// Mark is the last archive mark that was taken over from the earlier lineage. It is 0 if none is known.
	Mark LSN `json:"mark,omitempty"`
	// Discarded says that the earlier lineage is another branch, and no ancestor. Its cursors are valid up to
	// Next, but none of its objects was taken over.
	Discarded bool `json:"discarded,omitempty"`
	// Kept is the end of the records that an abandon took over, if that is above Next.
	Kept Offset `json:"kept,omitempty"`
}

// Timeline is the history of one lineage of a shard. Every restore, adoption and abandon begins a lineage, and
// records its timeline. Nothing is known of the lineages before the oldest ancestor that it lists.
type Timeline struct {
	Lineage Lineage `json:"lineage"`
	Forks   []Fork  `json:"forks,omitempty"` // oldest first
}

// all returns the forks, and one for the timeline's own lineage.
func (t Timeline) all() []Fork {
	return append(slices.Clip(t.Forks), Fork{Lineage: t.Lineage, Next: MaxOffset})
}

// Find returns what the timeline has in common with a lineage, if it knows that lineage.
func (t Timeline) Find(l Lineage) (Fork, bool) {
	for _, f := range t.Forks {
		if f.Lineage == l {
			return f, true
		}
	}
	if l == t.Lineage {
		return Fork{Lineage: l, Next: MaxOffset}, true
	}
	return Fork{}, false
}

// Shared returns the offset below which two timelines of a shard are proven to have the same records.
func (t Timeline) Shared(other Timeline) (next Offset) {
	for _, f := range other.all() {
		own, _ := t.Find(f.Lineage)
		next = max(next, min(own.Next, f.Next))
	}
	return next
}

// Parent returns the newest ancestor before a lineage.
func (t Timeline) Parent(of Lineage) (Fork, bool) {
	for _, f := range slices.Backward(t.Forks) {
		if f.Lineage < of && !f.Discarded {
			return f, true
		}
	}
	return Fork{}, false
}

// Continued returns the newest ancestor before a lineage of which a mark was taken over, or the zero value.
func (t Timeline) Continued(by Lineage) Fork {
	f, found := t.Parent(by)
	if found && f.Mark == 0 {
		return t.Continued(f.Lineage)
	}
	return f
}

// Bound returns the offset from which a restore is known to have discarded the objects of a lineage. An abandon
// sets no bound, because its replica may have kept more records than it could prove to be committed.
func (t Timeline) Bound(l Lineage) Offset {
	var next Offset
	for _, f := range slices.Backward(t.all()) {
		switch {
		case f.Discarded:
		case f.Lineage < l:
			return 0
		case f.Lineage.Generation() == l.Generation():
			return f.Next
		default:
			next = f.Next
		}
	}
	return next
}

// Branch returns the timeline of a new lineage that continues this one at a mark and an offset. The result also
// says what it shares with the earlier lineages of the replaced timelines.
func (t Timeline) Branch(lineage Lineage, mark LSN, next Offset, replaced ...Timeline) Timeline {
	b := Timeline{lineage, append(slices.Clone(t.Forks), Fork{Lineage: t.Lineage, Next: next, Mark: mark})}
	for i := range t.Forks {
		f := &b.Forks[i]
		if f.Next = min(f.Next, next); mark == 0 && next == 0 {
			f.Mark = 0
		}
	}
	for _, other := range replaced {
		shared := b.Shared(other)
		for _, f := range other.all() {
			if _, known := b.Find(f.Lineage); !known && f.Lineage != 0 && f.Lineage < lineage {
				b.Forks = append(b.Forks, Fork{Lineage: f.Lineage, Next: min(f.Next, shared), Discarded: true})
			}
		}
	}
	slices.SortFunc(b.Forks, func(x, y Fork) int { return cmp.Compare(x.Lineage, y.Lineage) })
	return b
}
