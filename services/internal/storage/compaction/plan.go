package compaction

import (
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering"
)

// Policy is the settings of a stream that concern compaction.
type Policy struct {
	Lag             time.Duration // Younger records are neither removed nor remove others.
	DeleteRetention time.Duration
	SegmentBytes    int64
	Retention       tiering.Retention
	// KeepLast keeps the last archived record even if it is a null value, because Kafka's clients
	// expect a record at the end of a partition.
	KeepLast bool
	// DropKeyless removes the records without a key, which were appended before compaction was turned on.
	DropKeyless bool
	// Window, unless it is 0, is the time after the lag within which a record must have removed the older ones of its key.
	Window time.Duration
	// DirtyRatio, unless it is nil, is a share of new bytes that makes a job due.
	DirtyRatio *float64
	// Held, unless it is nil, is the offset from which on a queue or a feed needs the records. They are not compacted,
	// unless the Window asks for it: that is a promise to erase them.
	Held *meta.Offset
}

// holds reports whether some of the records below an offset are needed.
func (p *Policy) holds(next meta.Offset) bool { return p.Held != nil && next > *p.Held }

// Plan is what compaction has to do for a shard at one instant.
type Plan struct {
	// Due is when a job has something to do, or 0 if it has nothing until more is archived.
	Due meta.Micros
	// End is the offset below which the records are older than the lag.
	End meta.Offset
	// Goal is the new value of [entry.Compaction.Goal].
	Goal meta.Offset
	// Expired is the offset below which null values have outlived the delete retention.
	Expired meta.Offset
}

// stateOf returns the compaction state of a manifest.
func stateOf(m *tiering.Manifest) entry.Compaction {
	if m.Compaction == nil {
		return entry.Compaction{}
	}
	return *m.Compaction
}

// NewPlan plans the compaction of a manifest, whose segments are given. The records below old are
// known to be older than the lag, whatever their append times say.
//
// A job is due when the new records that are older than the lag make up about half of the shard.
// Its goal is then the end of the archive, so another job follows when the last of the present
// records is old enough. A job is also due when null values have outlived the delete retention,
// in the middle of a new record's window, and at once if records are in packs.
func NewPlan(m *tiering.Manifest, segments []meta.SegmentRef, policy Policy, now meta.Micros, old meta.Offset) Plan {
	if len(m.Packed) > 0 {
		return Plan{Due: now}
	}
	state := stateOf(m)
	p := Plan{End: state.Clean, Goal: state.Goal}
	dueAt := func(t meta.Micros) {
		if p.Due == 0 || t < p.Due {
			p.Due = t
		}
	}
	var clean, dirty int64
	for i := range segments {
		s := &segments[i]
		if s.NextOffset <= state.Clean {
			clean += s.Size
			continue
		}
		ripe := s.LastTime + meta.Micros(policy.Lag.Microseconds()) + 1
		if s.NextOffset <= old {
			ripe = min(ripe, now)
		}
		windowDue := max(ripe, s.FirstTime+meta.Micros((policy.Lag+policy.Window/2).Microseconds()))
		if policy.holds(s.NextOffset) && policy.Window == 0 {
			break
		}
		if policy.holds(s.NextOffset) && s.NextOffset > old {
			ripe = windowDue
		}
		if ripe <= now {
			p.End = s.NextOffset
		}
		if s.FirstOffset < state.Goal && state.Goal <= s.NextOffset {
			dueAt(ripe)
		}
		if policy.Window > 0 && s.NextOffset <= old {
			dueAt(ripe)
		} else if policy.Window > 0 {
			dueAt(windowDue)
		}
		dirty += s.Size
		overRatio := policy.DirtyRatio != nil && float64(dirty) >= *policy.DirtyRatio*float64(clean+dirty)
		if overRatio || aboutHalf(clean, dirty, state.Records, uint64(s.NextOffset-state.Clean)) {
			if dueAt(ripe); ripe <= now && s.NextOffset > state.Goal {
				p.Goal = m.NextOffset
			}
		}
	}
	p.Goal = max(p.Goal, p.End)
	for _, d := range state.Deletes {
		if policy.holds(d.Below) { // A null value is a job too, and has nothing left to erase.
			break
		}
		at := d.Since + meta.Micros(policy.DeleteRetention.Microseconds()) + 1
		if dueAt(at); at > now {
			break
		}
		p.Expired = d.Below
	}
	return p
}

// aboutHalf reports whether the new records are worth a pass over all. Deletes are much smaller
// than the values that they remove, so their number counts too unless they are a tiny part.
func aboutHalf(cleanBytes, newBytes int64, cleanRecords, newRecords uint64) bool {
	return 5*newBytes >= 4*cleanBytes || newRecords >= cleanRecords && 16*newBytes >= cleanBytes
}

// withDeletes adds an element to a list of deletes. If the list is full, the two elements that
// are closest in time become one with the later time, which only keeps null values longer.
func withDeletes(list []entry.Deletes, d entry.Deletes) []entry.Deletes {
	if n := len(list); n > 0 {
		d.Since = max(d.Since, list[n-1].Since)
	}
	list = append(slices.Clone(list), d)
	if len(list) <= entry.MaxDeletes {
		return list
	}
	closest := 0
	for i := range len(list) - 1 {
		if list[i+1].Since-list[i].Since <= list[closest+1].Since-list[closest].Since {
			closest = i
		}
	}
	return slices.Delete(list, closest, closest+1)
}
