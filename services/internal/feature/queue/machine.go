package queue

import (
	"cmp"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// never is the deadline of a machine that has no lease and no delay.
const never = meta.Micros(math.MaxInt64)

// ticket numbers the entries that a machine writes, from 1. An answer that has a ticket may be
// given once that entry is committed.
type ticket uint64

// mutations switch single safety rules off, for the test that shows that the simulator needs each.
type mutations struct {
	answerEarly     bool // Q1: a worker is answered before the entry is committed.
	forgetDone      bool // Q1: a new leader ignores the done records above the position.
	forgetFailures  bool // Q1: a new leader ignores the failed attempts.
	ignoreDelay     bool // Q1: a record is available before its delay has passed.
	anyReceipt      bool // Q2: any receipt settles a leased record.
	expireEarly     bool // Q2: an extension does not move the end of the lease.
	noBound         bool // Q3: the number of unfinished records is not limited.
	markFirst       bool // Q4: a record is marked done without waiting for its dead letter.
	hideRemoved     bool // Q6: trimmed records are marked done, so they are not counted.
	releaseEarly    bool // Q7: a scheduled record is released before its time.
	keepDeferred    bool // Q7: a released record stays marked done.
	ignoreOrder     bool // Q8: a record does not wait for earlier ones of its key.
	joinEarly       bool // Q8: a due record does not wait for those that were appended before its time.
	forgetKeys      bool // Q8: a new leader ignores the keys of the stored leases.
	forgetLeases    bool // Q2: a new leader ignores the stored leases.
	forgetCancelled bool // Q1: a cancellation is not recorded, so a scan finds the record again.
}

// machine is the state of one queue on the leader of one shard, during one term. It does no I/O
// and is not safe for concurrent use. The same calls in the same order give the same results.
//
// It owns the slots, the cursor and the entries, and moves each slot between the types that hold the rules
// for leases, keys, delays and outages. See the package's documentation.
type machine struct {
	term     Term
	settings entry.QueueSettings // Only applySettings sets them.
	filter   Filter              // Of the settings.
	start    meta.Offset         // The shard's start offset.
	crowded  bool                // See [State.Crowded].
	tight    bool                // The queues of the namespace have used their part of the broker's memory.
	internal bool                // The shard belongs to the queue's internal stream.
	ordered  bool                // It is fixed, because the slots of an unordered queue do not know their keys.

	initial   State         // What earlier terms have stored.
	storedEnd meta.Offset   // Earlier terms have stored nothing from this offset on.
	cursor    meta.Offset   // Each record below the cursor is finished, is scheduled or has a slot.
	ahead     []entry.Range // What earlier terms have stored of the records from the cursor on.
	slots     slotTable
	ready     []meta.Offset // The available slots, sorted.
	dying     []meta.Offset // The dying slots, sorted.

	cursorPause meta.Micros // Until then, the cursor waits for other shards; see [precondition].

	leases leaseSet
	order  keyOrder
	locks  keyLocks
	delays delaySet
	outage outage

	permits permits
	granted meta.Micros // In the first shard, the permits up to this time have been handed out.

	next, writing  change
	issued, stored ticket

	mutations mutations
}

// change is the content of one entry.
type change struct {
	needed    bool
	settings  entry.QueueSettings
	ranges    []entry.Range
	slots     []*slot // They are in the state storing.
	held      []*slot // Their holds have changed.
	cancelled []entry.Due
}

// newMachine starts from the committed state of a queue. The salt is random and below [maxSalt].
func newMachine(now meta.Micros, st State, salt uint64, mutations mutations) *machine {
	q := st.Position.Queue
	m := &machine{
		term:      st.Term,
		start:     st.Position.Offset,
		ordered:   q.Settings.Options.Ordered,
		cursor:    st.Position.Offset,
		ahead:     q.Ranges,
		slots:     slotTable{},
		leases:    newLeaseSet(st.Term, salt, mutations),
		order:     newKeyOrder(mutations),
		locks:     keyLocks{KeyLocks: q.Jobs.Locks, stored: q.Jobs.Locks.Keys},
		delays:    newDelaySet(q.Schedule, salt, mutations),
		outage:    newOutage(now, q.Jobs.Outage),
		initial:   st,
		mutations: mutations,
	}
	m.applySettings(q.Settings)
	m.inherit(now, &st)
	for _, r := range m.ahead {
		m.storedEnd = max(m.storedEnd, r.Next)
	}
	m.buryStored(now)
	return m
}

// buryStored makes the records from the cursor on dying if earlier terms have used up their attempts. Their dead
// letters must not wait until a worker moves the cursor.
func (m *machine) buryStored(now meta.Micros) {
	for i, r := range m.ahead {
		if !isDying(r, m.settings) {
			continue
		}
		for offset := max(r.First, m.cursor); offset < r.Next; offset++ {
			m.slots[offset] = &slot{offset: offset, failures: r.Failures}
			m.place(now, m.slots[offset])
		}
		m.ahead[i].Failures = entry.Done
	}
}

// buryExhausted makes the waiting records dying that have no attempts left, after the queue has lowered their number.
func (m *machine) buryExhausted(now meta.Micros) {
	for _, s := range m.slots {
		waits := s.state == delayed || s.state == parked || s.state == blocked || s.state == withheld
		if !waits || s.failures < m.settings.MaxAttempts {
			continue
		}
		if s.state == blocked {
			m.order.withdraw(s)
		}
		m.place(now, s)
	}
	m.buryStored(now)
}

// applySettings makes committed settings take effect.
func (m *machine) applySettings(settings entry.QueueSettings) {
	m.settings = settings
	m.filter, _ = ParseFilter(settings.Options.Filter) // It was validated before it was stored.
	m.leases.configure(settings)
	m.delays.configure(settings)
	m.outage.configure(settings)
}

func isDying(r entry.Range, s entry.QueueSettings) bool {
	return r.Failures != entry.Done && r.Failures >= s.MaxAttempts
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
	s.state = storing
	s.failures = failures
	s.until = retryAt
	m.next.needed = true
	m.next.ranges = append(m.next.ranges, entry.Range{First: s.offset, Next: s.offset + 1, Failures: failures, RetryAt: retryAt})
	m.next.slots = append(m.next.slots, s)
}

// place gives a slot that is neither leased nor being stored the state that follows from its failures.
func (m *machine) place(now meta.Micros, s *slot) {
	switch {
	case s.failures == entry.Done || s.offset < m.start:
		delete(m.slots, s.offset)
		m.passKey(now, s)
	case s.failures >= m.settings.MaxAttempts && m.mutations.markFirst:
		m.store(s, entry.Done, 0)
	case s.failures >= m.settings.MaxAttempts:
		s.state = dying
		m.dying = insert(m.dying, s.offset)
	case m.delays.mustWait(now, s):
		m.delays.wait(s)
	case m.outage.parks(now, s):
		m.outage.park(s)
	default:
		m.makeAvailable(s)
	}
}

func (m *machine) makeAvailable(s *slot) {
	s.state = available
	m.ready = insert(m.ready, s.offset)
}

// passKey gives the key of a finished slot to the next record that has it.
func (m *machine) passKey(now meta.Micros, s *slot) {
	if next := m.order.release(s, m.slots); next != nil {
		m.place(now, next)
	}
}

func insert(sorted []meta.Offset, o meta.Offset) []meta.Offset {
	i, _ := slices.BinarySearch(sorted, o)
	return slices.Insert(sorted, i, o)
}

// deadline returns a time before which no lease and no delay of a slot ends.
func (m *machine) deadline() meta.Micros { return min(m.leases.deadline, m.delays.deadline) }

// tick ends the leases and delays that are due, and returns the number of expired leases.
func (m *machine) tick(now meta.Micros) (expired int) {
	if now < m.deadline() {
		return 0
	}
	m.leases.resetDeadline()
	m.delays.resetDeadline()
	var over []*slot
	for _, s := range m.slots {
		switch {
		case s.state != leased && s.state != delayed:
		case s.until <= now:
			over = append(over, s)
		case s.state == delayed:
			m.delays.watch(s)
		default:
			m.leases.watch(s)
		}
	}
	slices.SortFunc(over, func(a, b *slot) int { return cmp.Compare(a.offset, b.offset) })
	for _, s := range over {
		if s.state == delayed {
			m.place(now, s)
			continue
		}
		expired++
		m.expire(now, s)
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
	m.start = start
	if m.cursor < start {
		m.cursor = start
		m.next.needed = true
	}
	var keyed []*slot
	for offset, s := range m.slots {
		if offset >= start || s.state == leased || s.state == storing {
			continue
		}
		m.next.needed = true
		delete(m.slots, offset)
		if s.state == blocked {
			m.order.withdraw(s)
		} else if s.key != 0 {
			keyed = append(keyed, s)
		}
	}
	for _, s := range keyed {
		m.passKey(0, s) // The next tick ends a delay that has passed.
	}
	trimmed := func(o meta.Offset) bool { return o < start }
	m.ready = slices.DeleteFunc(m.ready, trimmed)
	m.dying = slices.DeleteFunc(m.dying, trimmed)
}

// configure changes the settings with the next entry.
func (m *machine) configure(s entry.QueueSettings) ticket {
	m.next.needed = true
	m.next.settings = s
	return m.ticket()
}

// letterStored says that a dying record is in the dead-letter stream, is no longer in the shard, or was cancelled.
func (m *machine) letterStored(offset meta.Offset) {
	if i, ok := slices.BinarySearch(m.dying, offset); ok {
		m.dying = slices.Delete(m.dying, i, i+1)
		m.store(m.slots[offset], entry.Done, 0)
	}
}

// flush returns the next entry without its group. It returns nil if there is nothing to write, or
// if the previous entry is not committed yet. If an entry fails, the machine must not be used again.
func (m *machine) flush() *entry.QueuePayload {
	if !m.dirty() || m.issued > m.stored {
		return nil
	}
	m.writing = m.next
	m.next = change{}
	m.issued++
	p := &entry.QueuePayload{Settings: m.writing.settings, Schedule: m.delays.flush(m.issued), Ranges: joinRanges(m.writing.ranges)}
	p.Jobs = &entry.JobsChange{Jobs: entry.Jobs{
		Incarnation: m.term.Incarnation, Lineage: m.term.Lineage, Outage: m.outage.since, Holds: holdsOf(m.writing.held), Cancelled: m.writing.cancelled,
	}}
	m.locks.flush(p.Jobs, m.crowded)
	return p
}

// dirty reports whether there is something to write.
func (m *machine) dirty() bool { return m.next.needed || m.delays.dirty() }

// committed says that the entry from flush is committed.
func (m *machine) committed(now meta.Micros) {
	m.stored = m.issued
	if m.writing.settings.Valid() {
		if m.settings.Options.Policy.Rate != m.writing.settings.Options.Policy.Rate {
			m.permits = permits{}
			m.granted = 0
		}
		lowered := m.writing.settings.MaxAttempts < m.settings.MaxAttempts
		m.applySettings(m.writing.settings)
		ready := m.ready
		m.ready = nil
		for _, offset := range ready { // Some may have no attempts left now.
			m.place(now, m.slots[offset])
		}
		if lowered {
			m.buryExhausted(now)
		}
	}
	for _, s := range m.writing.slots {
		m.place(now, s)
	}
	m.writing = change{}
}
