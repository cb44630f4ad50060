package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file has the part of a machine that reads and writes holds, the stored form of leases and postponements.

// inherit takes over the stored holds.
func (m *machine) inherit(now meta.Micros, st *State) {
	keepsLeases := st.ownsLeases() && !m.mutations.forgetLeases
	var withSlots []entry.Range // The cursor must pass these records.
	for _, hold := range st.Position.Queue.Jobs.Holds {
		isLease := hold.Serial != 0
		if isLease && !keepsLeases {
			m.next.needed = true // Any entry of this machine ends them.
			continue
		}
		for offset := hold.First; offset < hold.Next; offset++ {
			failures := m.storedAt(offset).Failures
			if failures == entry.Done {
				continue
			}
			if !isLease {
				m.delays.inherit(offset, hold)
				m.storedEnd = hold.Next
				continue
			}
			s := &slot{offset: offset, failures: failures}
			m.slots[offset] = s
			withSlots = appendRange(withSlots, doneRange(offset))
			m.leases.inherit(now, s, hold)
			if m.ordered && !m.mutations.forgetKeys {
				m.order.requestKey(s)
			}
		}
	}
	m.ahead = replica.MergeRanges(m.ahead, withSlots, m.cursor, meta.MaxOffset)
}

// storesLeases reports whether new leases go into the log. A shard without space would refuse them.
func (m *machine) storesLeases() bool { return !m.crowded }

// recordLease adds a lease to the next entry, unless it is stored with that length already.
func (m *machine) recordLease(s *slot, length time.Duration) {
	if !m.storesLeases() {
		return
	}
	if changed := s.lease.setStoredLength(length); changed {
		m.recordHold(s)
	}
}

// recordHold makes the next entry say whether a slot is leased, postponed or neither.
func (m *machine) recordHold(s *slot) {
	m.next.needed = true
	m.next.held = append(m.next.held, s)
	s.recorded = m.ticket()
}

// holdsOf returns the current holds of some slots.
func holdsOf(slots []*slot) (holds []entry.Hold) {
	slices.SortFunc(slots, func(a, b *slot) int { return cmp.Compare(a.offset, b.offset) })
	for _, s := range slices.Compact(slots) {
		h := entry.Hold{First: s.offset, Next: s.offset + 1}
		if s.state == leased && s.lease.isStored() {
			h.Serial = s.lease.serial
			h.Millis = s.lease.storedMillis
		} else if s.postponed && s.failures != entry.Done {
			h.Until = s.until
			h.Failed = s.forgiven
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
