package queue

import (
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file has the part of a machine that decides which record is delivered next.

// crowdedLimit is the limit on unfinished records in a shard that has little space left for the state
// of its groups. A shard without space refuses whole entries, and so also acknowledgements.
const crowdedLimit = 100

// peek returns the offset that is to be delivered next. The caller reads its record and calls admit, or
// skip if there is none.
func (m *machine) peek(now meta.Micros, tail meta.Offset) (meta.Offset, bool) {
	tail = m.cursorEnd(now, tail)
	for { // A step that changes what can be delivered starts the search again.
		if offset, found := m.order.nextUnkeyed(m.slots, m.start); found {
			return offset, true
		}
		if m.settings.Options.Paused || now < m.notBefore(now) {
			return 0, false
		}
		if m.unpark(now, false) {
			continue
		}
		if len(m.ready) > 0 {
			return m.ready[0], true
		}
		dueBy := never // The delayed records that are due by this time go before the record at the cursor.
		if m.ordered && m.cursor < tail {
			dueBy = m.order.dueBeforeCursor()
		}
		if m.joinKeys(now, dueBy) {
			continue
		}
		if m.releaseDue(now, dueBy) {
			continue
		}
		if m.cursorCanMove(now, tail) {
			if m.passStored(now) {
				continue
			}
			return m.cursor, true
		}
		if !m.unpark(now, true) {
			return 0, false
		}
	}
}

// cursorCanMove reports whether there is a record at the cursor that may get a slot.
func (m *machine) cursorCanMove(now meta.Micros, tail meta.Offset) bool {
	if m.cursor >= tail || m.full() {
		return false
	}
	mayOvertake := m.ordered && m.delays.awaitsScan(now) // A due record of the same key may not be in memory.
	return !mayOvertake
}

// candidates estimates how many records a take could lease.
func (m *machine) candidates(tail meta.Offset) int {
	return len(m.ready) + int(min(tail-min(m.cursor, tail), MaxRecords))
}

// atCursor reports whether peek has returned the cursor.
func (m *machine) atCursor() bool { return !m.order.lacksKeys() && len(m.ready) == 0 }

// passStored moves the cursor if the record there need not be read yet.
func (m *machine) passStored(now meta.Micros) bool {
	for len(m.ahead) > 0 && m.ahead[0].Next <= m.cursor {
		m.ahead = m.ahead[1:]
	}
	switch r := m.storedAt(m.cursor); {
	case r.Failures == entry.Done:
		m.cursor = r.Next
	case r.Failures == 0 && r.RetryAt == 0 || m.ordered:
		return false
	default:
		m.place(now, m.open())
	}
	return true
}

// upcoming yields the records that are ready, and then the retries of earlier terms that are due.
func (m *machine) upcoming(now meta.Micros) iter.Seq[meta.Offset] {
	return func(yield func(meta.Offset) bool) {
		for _, offset := range slices.Concat(m.order.unkeyed, m.ready) {
			if !yield(offset) {
				return
			}
		}
		for _, r := range m.ahead {
			if r.Failures != entry.Done && r.RetryAt <= now && r.First >= m.cursor && !yield(r.First) {
				return
			}
		}
	}
}

// storedAt returns what earlier terms have stored of a record from the cursor on.
func (m *machine) storedAt(offset meta.Offset) entry.Range {
	r := rangeAt(m.ahead, offset)
	if done := r.Failures == entry.Done; done && m.mutations.forgetDone || !done && m.mutations.forgetFailures {
		return entry.Range{}
	}
	if hold, postponed := m.delays.inherited(offset); postponed { // A failure ends a hold, so the hold is newer.
		r.RetryAt = hold.Until
	}
	return r
}

// joinKeys lets the arriving records that are due by a time claim their keys, and reports whether there were any.
func (m *machine) joinKeys(now, dueBy meta.Micros) (joined bool) {
	for m.order.hasArrivals() && !m.atLimit() {
		latestDue := dueBy
		allBlocked := m.order.blocked == len(m.slots)
		if allBlocked && m.full() { // Only the arriving records can make space for the cursor.
			latestDue = never
		}
		s, claimed := m.order.join(m.slots, latestDue)
		if s == nil {
			break
		}
		joined = true
		if claimed {
			m.place(now, s)
		}
	}
	return joined
}

// unpark makes the parked records available that need not wait any more, and with force at least one. It reports
// whether there were any.
func (m *machine) unpark(now meta.Micros, force bool) (unparked bool) {
	for {
		idle := force && len(m.ready) == 0
		s, early := m.outage.unpark(now, m.slots, idle)
		if s == nil {
			return unparked
		}
		unparked = true
		if early {
			m.makeAvailable(s)
		} else {
			m.place(now, s)
		}
	}
}

// releaseDue gives slots to scheduled records that are due now and by a time, and reports whether there were
// any. It takes many at once, so that they are read in the order of their offsets.
func (m *machine) releaseDue(now, dueBy meta.Micros) (released bool) {
	for n := 0; n < MaxRecords && !m.full(); n++ {
		record, found := m.delays.release(now, dueBy, m.cursor)
		if !found {
			break
		}
		released = true
		if m.slots[record.Offset] != nil || record.Offset < m.start {
			continue
		}
		s := &slot{offset: record.Offset}
		m.slots[s.offset] = s
		if m.ordered {
			m.order.requestKey(s)
			m.order.arrive(s, 0, record.Time)
		} else {
			m.place(now, s)
		}
	}
	return released
}

// admit takes the hash of the key, the due time and the append time of the record that peek has returned. The
// first two are 0 for none. If it returns true, the caller may lease the record. Otherwise it calls peek again.
func (m *machine) admit(now meta.Micros, key uint64, due, appended meta.Micros) bool {
	if m.order.lacksKeys() {
		m.order.setKey(m.slots, key)
		return false
	}
	if len(m.ready) > 0 {
		return m.admitReady(key)
	}
	if m.ordered && m.order.advanceHorizon(appended) {
		return false
	}
	nothingUnfinished := len(m.slots) == 0 && len(m.ahead) == 0 && m.cursor >= m.storedEnd
	if nothingUnfinished {
		m.delays.rewindFor(now, due)
	}
	stored := m.storedAt(m.cursor)
	untried := stored.Failures == 0 && stored.RetryAt == 0
	if untried && key == 0 && due == 0 {
		return true
	}
	waitsForDueTime := untried && due != 0
	if waitsForDueTime && m.delays.add(entry.Due{Time: due, Offset: m.cursor}, m.crowded) {
		m.cursor++
		return false
	}
	s := m.open()
	if waitsForDueTime { // It has been released, but perhaps by a leader whose clock was ahead.
		m.delays.delayUntilDue(s, due)
	}
	if key != 0 && due != 0 {
		m.order.arrive(s, key, due)
	} else if m.order.claim(s, key) {
		m.place(now, s)
	}
	return false
}

func (m *machine) admitReady(key uint64) bool {
	s := m.slots[m.ready[0]]
	if s.key != 0 || m.order.claim(s, key) {
		if !m.withholds(s) {
			return true
		}
		s.state = withheld
		m.locks.withheld = append(m.locks.withheld, s.offset)
	}
	m.take()
	return false
}

// alone is [slot.mustRunAlone] for a record that may have no slot.
func (m *machine) alone(offset meta.Offset) bool {
	s := m.slots[offset]
	return s != nil && s.mustRunAlone(m.settings.MaxAttempts)
}

// full reports whether a limit on unfinished records stops the delivery of new ones.
func (m *machine) full() bool {
	// The records that earlier terms have stored take space already, and finishing them frees it.
	if (m.crowded || m.tight) && m.cursor >= m.storedEnd && len(m.slots) >= crowdedLimit {
		return true
	}
	return m.atLimit() || m.order.full()
}

func (m *machine) atLimit() bool {
	return len(m.slots)-m.order.blocked >= int(m.settings.MaxUnfinished) && !m.mutations.noBound
}

// open gives the record at the cursor a slot.
func (m *machine) open() *slot {
	r := m.storedAt(m.cursor)
	s := &slot{offset: m.cursor, failures: r.Failures, until: r.RetryAt, reported: r.RetryAt != 0}
	if backoffEnd := rangeAt(m.ahead, m.cursor).RetryAt; backoffEnd > s.until { // The retry is an early one.
		s.backoffEnd = backoffEnd
	}
	m.delays.moveInherited(s)
	m.slots[s.offset] = s
	m.cursor++
	return s
}

// take returns the slot of the offset that peek has returned.
func (m *machine) take() *slot {
	if len(m.ready) == 0 {
		return m.open()
	}
	s := m.slots[m.ready[0]]
	m.ready = m.ready[1:]
	return s
}

// skip says that the shard has no record from the offset that peek has returned up to next.
func (m *machine) skip(next meta.Offset) {
	if m.order.lacksKeys() {
		m.order.setKey(m.slots, 0)
		return
	}
	if len(m.ready) > 0 {
		m.store(m.take(), entry.Done, 0)
		m.countRemoved(1)
		return
	}
	unfinished := next - m.cursor
	for i := 0; i < len(m.ahead) && m.ahead[i].First < next; i++ {
		if r := m.ahead[i]; r.Failures == entry.Done && r.Next > m.cursor {
			unfinished -= min(r.Next, next) - max(r.First, m.cursor)
		}
	}
	m.countRemoved(uint64(unfinished))
	m.passOver(next)
}

// passOver marks the offsets from the cursor up to next as done.
func (m *machine) passOver(next meta.Offset) {
	m.next.needed = true
	m.next.ranges = append(m.next.ranges, entry.Range{First: m.cursor, Next: next, Failures: entry.Done})
	m.cursor = next
}

// countRemoved counts records that the next entry marks done although no worker has finished them.
func (m *machine) countRemoved(n uint64) { m.delays.countRemoved(n, m.crowded) }
