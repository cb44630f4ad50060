package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// inherit takes over the stored holds. Each lease starts again, because its extensions are not stored.
func (m *machine) inherit(now meta.Micros, st *State) {
	var taken []entry.Range
	for _, h := range st.Position.Queue.Jobs.Holds {
		if h.Serial != 0 && (!st.ownsLeases() || m.mutations.forgetLeases) {
			m.next.needed = true // Any entry of this machine ends them.
			continue
		}
		for offset := h.First; offset < h.Next; offset++ {
			r := m.storedAt(offset)
			if r.Failures == entry.Done {
				continue
			} else if h.Serial == 0 {
				m.delays.inherit(offset, h)
				m.storedEnd = h.Next
				continue
			}
			s := &slot{offset: offset, state: leased, failures: r.Failures, serial: h.Serial + uint64(offset-h.First), millis: h.Millis, unclaimed: true}
			m.slots[offset], taken = s, appendRange(taken, doneRange(offset))
			m.leases++
			s.assured = cmp.Or(h.Until, grantTime(s.serial)+micros(millis(h.Millis)))
			s.limit = max(m.timeLimit(min(grantTime(s.serial), now), s), now+micros(m.firstLease()))
			m.setDeadline(s, min(now+meta.Micros(h.Millis)*1000, s.limit))
			if m.ordered && !m.mutations.forgetKeys {
				m.order.requestKey(s)
			}
		}
	}
	m.ahead = replica.MergeRanges(m.ahead, taken, m.cursor, meta.MaxOffset)
}

// storesLeases reports whether new leases go into the log. A shard without space would refuse them.
func (m *machine) storesLeases() bool { return m.jobs && !m.crowded }

// recordLease adds a lease to the next entry, unless it is stored with that length already.
func (m *machine) recordLease(s *slot, length time.Duration) {
	if ms := uint32(length.Milliseconds()); ms != s.millis && m.storesLeases() {
		s.millis = ms
		m.recordHold(s)
	}
}

// recordHold makes the next entry say whether a slot is leased, postponed or neither.
func (m *machine) recordHold(s *slot) {
	m.next.needed, m.next.held = true, append(m.next.held, s)
	s.recorded = m.ticket()
}

// holdsOf returns the current holds of some slots.
func holdsOf(slots []*slot) (holds []entry.Hold) {
	slices.SortFunc(slots, func(a, b *slot) int { return cmp.Compare(a.offset, b.offset) })
	for _, s := range slices.Compact(slots) {
		h := entry.Hold{First: s.offset, Next: s.offset + 1}
		if s.state == leased && s.millis != 0 {
			h.Serial, h.Millis, h.Until = s.serial, s.millis, s.assured
		} else if s.postponed && s.failures != entry.Done {
			h.Until, h.Failed = s.until, s.forgiven
		}
		if n := len(holds) - 1; n >= 0 && continues(holds[n], h) {
			holds[n].Next++
		} else {
			holds = append(holds, h)
		}
	}
	return holds
}

func continues(a, b entry.Hold) bool {
	return a.Next == b.First && a.Millis == b.Millis && a.Until == b.Until && a.Failed == b.Failed &&
		(b.Serial == 0 || b.Serial == a.Serial+uint64(a.Next-a.First))
}
