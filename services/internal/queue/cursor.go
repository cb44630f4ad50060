package queue

import (
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file has the part of a machine that decides which record is delivered next.

const (
	// crowdedLimit is the limit on unfinished records in a shard that has little space left for the state
	// of its groups. A shard without space refuses whole entries, and so also acknowledgements.
	crowdedLimit = 100
	// maxBlocked is the most records of an ordered queue that wait for an earlier one of their key.
	maxBlocked = 100_000
)

// peek returns the offset that is to be delivered next. The caller reads its record and calls admit, or
// skip if there is none.
func (m *machine) peek(now meta.Micros, tail meta.Offset) (meta.Offset, bool) {
	if m.settings.Options.Paused {
		return 0, false
	}
	for len(m.ready) == 0 {
		if m.releaseDue(now) {
			continue
		}
		if m.cursor >= tail || m.full() || m.ordered && m.awaitsScan(now) {
			return 0, false
		}
		switch r := m.storedAtCursor(); {
		case r.Failures == entry.Done:
			m.cursor = r.Next
		case r.Failures == 0 || m.ordered:
			return m.cursor, true
		default:
			m.place(now, m.open())
		}
	}
	return m.ready[0], true
}

// upcoming yields the records that are ready, and then the retries of earlier terms that are due.
func (m *machine) upcoming(now meta.Micros) iter.Seq[meta.Offset] {
	return func(yield func(meta.Offset) bool) {
		for _, offset := range m.ready {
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

// awaitsScan reports whether a record that is not in memory may be due.
func (m *machine) awaitsScan(now meta.Micros) bool {
	d, known := m.schedule.earliest()
	return !known && d.Time <= now+m.skew
}

// storedAtCursor returns what earlier terms have stored of the record at the cursor, or the zero value.
func (m *machine) storedAtCursor() entry.Range {
	for len(m.ahead) > 0 && m.ahead[0].Next <= m.cursor {
		m.ahead = m.ahead[1:]
	}
	if len(m.ahead) == 0 || m.ahead[0].First > m.cursor {
		return entry.Range{}
	}
	if done := m.ahead[0].Failures == entry.Done; done && m.mutations.forgetDone || !done && m.mutations.forgetFailures {
		return entry.Range{}
	}
	return m.ahead[0]
}

// releaseDue gives slots to scheduled records that are due, and reports whether there were any. It takes
// many at once, so that they are read in the order of their offsets.
func (m *machine) releaseDue(now meta.Micros) bool {
	n := 0
	for ; n < MaxRecords; n++ {
		d, known := m.schedule.earliest()
		if !known || d.Time > now+m.skew && !m.mutations.releaseEarly || d.Offset >= m.cursor || m.full() {
			break
		}
		m.schedule.release()
		if m.slots[d.Offset] == nil {
			m.slots[d.Offset] = &slot{offset: d.Offset}
			m.place(now, m.slots[d.Offset])
		}
	}
	return n > 0
}

// admit takes the hash of the key and the due time of the record that peek has returned; each is 0 for
// none. If it returns true, the caller may lease the record. Otherwise it calls peek again.
func (m *machine) admit(now meta.Micros, key uint64, due meta.Micros) bool {
	if len(m.ready) > 0 {
		if s := m.slots[m.ready[0]]; s.key != 0 || m.claim(s, key) {
			return true
		}
		m.take()
		return false
	}
	fresh := m.storedAtCursor().Failures == 0
	if due > now+m.skew && len(m.schedule.spans)+len(m.slots)+len(m.ahead) == 0 {
		m.schedule.released = entry.Due{} // Nothing depends on it, and a wrong clock may have left it in the future.
	}
	switch {
	case fresh && key == 0 && due == 0:
		return true
	case fresh && due != 0 && m.schedules && m.schedule.add(entry.Due{Time: due, Offset: m.cursor}, m.crowded):
		m.cursor++
		return false
	}
	s := m.open()
	if fresh && due != 0 { // It has been released, but perhaps by a leader whose clock was ahead.
		s.until = due - m.skew
	}
	if m.claim(s, key) {
		m.place(now, s)
	}
	return false
}

// claim gives a slot its key. It returns false, and blocks the slot, if another one has that key.
func (m *machine) claim(s *slot, key uint64) bool {
	if key == 0 || m.mutations.ignoreOrder {
		return true
	}
	s.key = key
	waiting, taken := m.keys[key]
	if taken {
		s.state, waiting = blocked, insert(waiting, s.offset)
		m.blocked++
	}
	m.keys[key] = waiting
	return !taken
}

// passKey gives the key of a finished slot to the next record that has it.
func (m *machine) passKey(now meta.Micros, s *slot) {
	key := s.key
	if key == 0 {
		return
	}
	s.key = 0
	for i, offset := range m.keys[key] {
		if next := m.slots[offset]; next != nil { // Otherwise it was trimmed.
			m.keys[key] = m.keys[key][i+1:]
			m.blocked--
			m.place(now, next)
			return
		}
	}
	delete(m.keys, key)
}

// alone reports whether a record must run without others, because it may be crashing its workers. The
// causes of failures are not stored, so one of an earlier machine counts as a crash before the last attempt.
func (m *machine) alone(offset meta.Offset) bool {
	s := m.slots[offset]
	return s != nil && s.failures > 0 && !s.reported && (s.expiries >= 2 || s.failures+1 >= m.settings.MaxAttempts)
}

// full reports whether a limit on unfinished records stops the delivery of new ones.
func (m *machine) full() bool {
	// The records that earlier terms have stored take space already, and finishing them frees it.
	if last := len(m.ahead) - 1; (m.crowded || m.tight) && (last < 0 || m.ahead[last].Next <= m.cursor) && len(m.slots) >= crowdedLimit {
		return true
	}
	return len(m.slots)-m.blocked >= int(m.settings.MaxUnfinished) && !m.mutations.noBound || m.blocked >= maxBlocked
}

// open gives the record at the cursor a slot.
func (m *machine) open() *slot {
	r := m.storedAtCursor()
	s := &slot{offset: m.cursor, failures: r.Failures, until: r.RetryAt, reported: r.RetryAt != 0}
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
func (m *machine) countRemoved(n uint64) {
	if m.schedules && (!m.crowded || m.schedule.stored.Sequence > 0) { // A full shard would refuse a first schedule.
		m.schedule.edit().Removed += n
	}
}
