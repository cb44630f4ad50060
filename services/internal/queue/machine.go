package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// rejected is set in the stored failures of a record that a worker has rejected.
const rejected = 1 << 15

// never is the deadline of a machine that has no lease and no delay.
const never = meta.Micros(math.MaxInt64)

// remembered is the least number of settled leases whose requests a machine recognizes when they
// are repeated.
const remembered = 1 << 14

// crowdedLimit is the limit on unfinished records in a shard that has little space left for the state
// of its groups. A shard without space refuses whole entries, and so also acknowledgements.
const crowdedLimit = 100

type slotState uint8

// The states of an unfinished record. See the package's documentation.
const (
	available slotState = iota
	delayed
	leased
	storing
	dying
)

// slot is an unfinished record below the machine's cursor.
type slot struct {
	offset   meta.Offset
	state    slotState
	failures uint16      // As in [entry.Range].
	expiries uint16      // How many of the newest failures are known to be expired leases.
	reported bool        // The newest failure is known to be a worker's report.
	until    meta.Micros // The end of the lease or of the delay.
	serial   uint64      // Of the newest lease.
	reason   string      // Of the newest failure. It is not stored before the record is a dead letter.
}

// ticket numbers the entries that a machine writes, from 1. An answer that has a ticket may be
// given once that entry is committed.
type ticket uint64

// mutations switch single safety rules off, for the test that shows that the simulator needs each.
type mutations struct {
	answerEarly    bool // Q1: a worker is answered before the entry is committed.
	forgetDone     bool // Q1: a new leader ignores the done records above the position.
	forgetFailures bool // Q1: a new leader ignores the failed attempts.
	ignoreDelay    bool // Q1: a record is available before its delay has passed.
	anyReceipt     bool // Q2: any receipt settles a leased record.
	expireEarly    bool // Q2: an extension does not move the end of the lease.
	noBound        bool // Q3: the number of unfinished records is not limited.
	markFirst      bool // Q4: a record is marked done without waiting for its dead letter.
	hideRemoved    bool // Q6: trimmed records are marked done, so they are not counted.
}

// machine is the state of one queue on the leader of one shard, during one term. It does no I/O
// and is not safe for concurrent use. The same calls in the same order give the same results.
type machine struct {
	term     Term
	settings entry.QueueSettings
	start    meta.Offset // The shard's start offset.
	crowded  bool        // See [State.Crowded].

	cursor meta.Offset   // Each record below the cursor is finished or has a slot.
	ahead  []entry.Range // What earlier terms have stored of the records from the cursor on.
	slots  map[meta.Offset]*slot
	ready  []meta.Offset // The available slots, sorted.
	dying  []meta.Offset // The dying slots, sorted.
	leases int
	due    meta.Micros // No lease or delay ends before this time.
	serial uint64

	next, writing  change
	issued, stored ticket

	// The settled leases by serial, in two generations.
	settled, older map[uint64]settledLease

	mutations mutations
}

// change is the content of one entry.
type change struct {
	needed   bool
	settings entry.QueueSettings
	ranges   []entry.Range
	slots    []*slot
}

type settledLease struct {
	offset meta.Offset
	action Action
}

// newMachine starts from the committed state of a queue. Its leases get serials above serial.
func newMachine(st State, serial uint64) *machine {
	q := st.Position.Queue
	m := &machine{
		term: st.Term, settings: q.Settings, cursor: st.Position.Offset, ahead: q.Ranges, slots: map[meta.Offset]*slot{},
		due: never, serial: serial, settled: map[uint64]settledLease{},
	}
	m.start = m.cursor
	return m
}

// peek returns the offset that is to be delivered next. The caller then calls lease or skip.
func (m *machine) peek(now meta.Micros, tail meta.Offset) (meta.Offset, bool) {
	for len(m.ready) == 0 {
		if m.cursor >= tail || m.full() {
			return 0, false
		}
		for len(m.ahead) > 0 && m.ahead[0].Next <= m.cursor {
			m.ahead = m.ahead[1:]
		}
		if len(m.ahead) == 0 || m.ahead[0].First > m.cursor {
			return m.cursor, true
		}
		switch r := m.ahead[0]; {
		case r.Failures == entry.Done && m.mutations.forgetDone, r.Failures != entry.Done && m.mutations.forgetFailures:
			return m.cursor, true
		case r.Failures == entry.Done:
			m.cursor = r.Next
		default:
			s := m.open()
			s.failures, s.until, s.reported = r.Failures, r.RetryAt, r.RetryAt != 0
			m.place(now, s)
		}
	}
	return m.ready[0], true
}

// alone reports whether a record must run without others, because it may be crashing its workers. The
// causes of failures are not stored, so one of an earlier machine counts as a crash before the last attempt.
func (m *machine) alone(offset meta.Offset) bool {
	s := m.slots[offset]
	return s != nil && s.failures > 0 && !s.reported && (s.expiries >= 2 || s.failures+1 >= m.settings.MaxAttempts)
}

// full reports whether the limit on unfinished records stops the delivery of new ones.
func (m *machine) full() bool {
	limit := int(m.settings.MaxUnfinished)
	// The records that earlier terms have stored take space already, and finishing them frees it.
	if last := len(m.ahead) - 1; m.crowded && (last < 0 || m.ahead[last].Next <= m.cursor) {
		limit = min(limit, crowdedLimit)
	}
	return len(m.slots) >= limit && !m.mutations.noBound
}

// open gives the record at the cursor a slot.
func (m *machine) open() *slot {
	s := &slot{offset: m.cursor}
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

// lease leases the record that peek has returned. The receipt does not name the shard.
func (m *machine) lease(now meta.Micros) Receipt {
	s := m.take()
	m.serial++
	m.leases++
	s.state, s.serial = leased, m.serial
	m.setDeadline(s, now+meta.Micros(m.settings.LeaseMillis)*1000)
	return Receipt{Lineage: m.term.Lineage, Epoch: m.term.Epoch, Offset: s.offset, Attempt: s.failures + 1, Serial: s.serial}
}

func (m *machine) setDeadline(s *slot, until meta.Micros) {
	s.until, m.due = until, min(m.due, until)
}

// skip says that the shard has no record from the offset that peek has returned up to next.
func (m *machine) skip(next meta.Offset) {
	if len(m.ready) > 0 {
		m.store(m.take(), entry.Done, 0)
		return
	}
	m.next.needed = true
	m.next.ranges = append(m.next.ranges, entry.Range{First: m.cursor, Next: next, Failures: entry.Done})
	m.cursor = next
}

// settle applies a worker's action to one lease. It returns false if the receipt is stale. A
// request that is repeated with the same action succeeds again.
func (m *machine) settle(now meta.Micros, r Receipt, how *Settlement) (ticket, bool) {
	current := r.Lineage == m.term.Lineage && r.Epoch == m.term.Epoch
	lease := settledLease{r.Offset, how.Action}
	if current && (m.settled[r.Serial] == lease || m.older[r.Serial] == lease) {
		return m.ticket(), true
	}
	s := m.slots[r.Offset]
	if s == nil || s.state != leased {
		return 0, false
	}
	if valid := current && r.Serial == s.serial && r.Attempt == s.failures+1 && now < s.until; !valid && !m.mutations.anyReceipt {
		return 0, false
	}
	if how.Action == Extend {
		if !m.mutations.expireEarly {
			m.setDeadline(s, now+meta.Micros(cmp.Or(how.Duration, settingsOf(m.settings).Lease)/time.Microsecond))
		}
		return 0, true
	}
	m.leases--
	if len(m.settled) >= remembered {
		m.settled, m.older = map[uint64]settledLease{}, m.settled
	}
	m.settled[r.Serial] = lease
	switch how.Action {
	case Ack:
		m.store(s, entry.Done, 0)
	case Nack:
		var retryAt meta.Micros
		if how.Duration > 0 {
			retryAt = now + meta.Micros(how.Duration/time.Microsecond)
		}
		s.reason, s.reported, s.expiries = how.Reason, true, 0
		m.store(s, s.failures+1, retryAt)
	case Reject:
		s.reason = how.Reason
		m.store(s, (s.failures+1)|rejected, 0)
	default:
		s.until = 0
		m.place(now, s)
		return 0, true
	}
	return m.ticket(), true
}

// ticket returns the ticket of the entry that completes all changes made so far.
func (m *machine) ticket() ticket {
	switch {
	case m.mutations.answerEarly:
		return m.stored
	case m.next.needed:
		return m.issued + 1
	}
	return m.issued
}

// store adds a record's new state to the next entry.
func (m *machine) store(s *slot, failures uint16, retryAt meta.Micros) {
	s.state, s.failures, s.until = storing, failures, retryAt
	m.next.needed = true
	m.next.ranges = append(m.next.ranges, entry.Range{First: s.offset, Next: s.offset + 1, Failures: failures, RetryAt: retryAt})
	m.next.slots = append(m.next.slots, s)
}

// place gives a slot that is neither leased nor being stored the state that follows from its failures.
func (m *machine) place(now meta.Micros, s *slot) {
	switch {
	case s.failures == entry.Done || s.offset < m.start:
		delete(m.slots, s.offset)
	case s.failures >= m.settings.MaxAttempts && m.mutations.markFirst:
		m.store(s, entry.Done, 0)
	case s.failures >= m.settings.MaxAttempts:
		s.state, m.dying = dying, insert(m.dying, s.offset)
	case s.until > now && !m.mutations.ignoreDelay:
		s.state = delayed
		m.setDeadline(s, s.until)
	default:
		s.state, m.ready = available, insert(m.ready, s.offset)
	}
}

func insert(sorted []meta.Offset, o meta.Offset) []meta.Offset {
	i, _ := slices.BinarySearch(sorted, o)
	return slices.Insert(sorted, i, o)
}

// tick ends the leases and delays that are due, and returns the number of expired leases.
func (m *machine) tick(now meta.Micros) (expired int) {
	if now < m.due {
		return 0
	}
	m.due = never
	var over []*slot
	for _, s := range m.slots {
		switch {
		case s.state != leased && s.state != delayed:
		case s.until <= now:
			over = append(over, s)
		default:
			m.due = min(m.due, s.until)
		}
	}
	slices.SortFunc(over, func(a, b *slot) int { return cmp.Compare(a.offset, b.offset) })
	for _, s := range over {
		if s.state == delayed {
			m.place(now, s)
			continue
		}
		expired++
		m.leases--
		s.reason, s.reported = "the lease expired", false
		s.expiries++
		m.store(s, s.failures+1, 0)
	}
	return expired
}

// trim drops the records below the shard's start offset, except those that a worker holds. The
// next entry makes the shard count them.
func (m *machine) trim(start meta.Offset) {
	if start <= m.start {
		return
	}
	if m.mutations.hideRemoved && m.cursor < start {
		m.next.ranges = append(m.next.ranges, entry.Range{First: m.cursor, Next: start, Failures: entry.Done})
	}
	m.next.needed = m.next.needed || m.cursor < start
	m.start, m.cursor = start, max(m.cursor, start)
	for offset, s := range m.slots {
		if offset < start && s.state != leased && s.state != storing {
			m.next.needed = true
			delete(m.slots, offset)
		}
	}
	trimmed := func(o meta.Offset) bool { return o < start }
	m.ready, m.dying = slices.DeleteFunc(m.ready, trimmed), slices.DeleteFunc(m.dying, trimmed)
}

// configure changes the settings with the next entry.
func (m *machine) configure(s entry.QueueSettings) ticket {
	m.next.needed, m.next.settings = true, s
	return m.ticket()
}

// letterStored says that a dying record is in the dead-letter stream, or no longer in the shard.
func (m *machine) letterStored(offset meta.Offset) {
	if i, ok := slices.BinarySearch(m.dying, offset); ok {
		m.dying = slices.Delete(m.dying, i, i+1)
		m.store(m.slots[offset], entry.Done, 0)
	}
}

// flush returns the next entry without its group. It returns nil if there is nothing to write, or
// if the previous entry is not committed yet. If an entry fails, the machine must not be used again.
func (m *machine) flush() *entry.QueuePayload {
	if !m.next.needed || m.issued > m.stored {
		return nil
	}
	m.writing, m.next = m.next, change{}
	m.issued++
	slices.SortFunc(m.writing.ranges, func(a, b entry.Range) int { return cmp.Compare(a.First, b.First) })
	p := &entry.QueuePayload{Settings: m.writing.settings}
	for _, r := range m.writing.ranges {
		last := len(p.Ranges) - 1
		if last >= 0 && p.Ranges[last].Next == r.First && p.Ranges[last].Failures == r.Failures && p.Ranges[last].RetryAt == r.RetryAt {
			p.Ranges[last].Next = r.Next
		} else {
			p.Ranges = append(p.Ranges, r)
		}
	}
	return p
}

// committed says that the entry from flush is committed.
func (m *machine) committed(now meta.Micros) {
	m.stored = m.issued
	if m.writing.settings.Valid() {
		m.settings = m.writing.settings
		ready := m.ready
		m.ready = nil
		for _, offset := range ready { // Some may have no attempts left now.
			m.place(now, m.slots[offset])
		}
	}
	for _, s := range m.writing.slots {
		m.place(now, s)
	}
	m.writing = change{}
}
