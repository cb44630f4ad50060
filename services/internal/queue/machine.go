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

// timeoutGrace is how long after the job timeout a lease may last, so that the worker can stop the job and
// report it. A record that must run alone gets aloneGrace more, because it waits for the worker's other jobs.
const timeoutGrace, aloneGrace = 2 * time.Second, time.Minute

type slotState uint8

// The states of an unfinished record. See the package's documentation.
const (
	available slotState = iota
	delayed
	leased
	storing
	dying
	blocked
)

// slot is an unfinished record below the machine's cursor.
type slot struct {
	offset   meta.Offset
	state    slotState
	failures uint16      // As in [entry.Range].
	expiries uint16      // How many of the newest failures are known to be expired leases.
	reported bool        // The newest failure is known to be a worker's report.
	until    meta.Micros // The end of the lease or of the delay.
	limit    meta.Micros // The lease cannot be extended beyond this time.
	key      uint64      // In an ordered queue, the hash of the key that the slot has or waits for.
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
	releaseEarly   bool // Q7: a scheduled record is released before its time.
	keepDeferred   bool // Q7: a released record stays marked done.
	ignoreOrder    bool // Q8: a record does not wait for earlier ones of its key.
}

// machine is the state of one queue on the leader of one shard, during one term. It does no I/O
// and is not safe for concurrent use. The same calls in the same order give the same results.
type machine struct {
	term     Term
	settings entry.QueueSettings
	start    meta.Offset // The shard's start offset.
	crowded  bool        // See [State.Crowded].
	tight    bool        // The queues of the namespace have used their part of the broker's memory.

	cursor meta.Offset   // Each record below the cursor is finished, is scheduled or has a slot.
	ahead  []entry.Range // What earlier terms have stored of the records from the cursor on.
	slots  map[meta.Offset]*slot
	ready  []meta.Offset // The available slots, sorted.
	dying  []meta.Offset // The dying slots, sorted.
	leases int
	due    meta.Micros // No lease or delay ends before this time.
	serial uint64

	ordered bool                     // It is fixed, because the slots of an unordered queue do not know their keys.
	keys    map[uint64][]meta.Offset // For each key that a slot has, the blocked slots, sorted.
	blocked int

	schedule  schedule
	deferring ticket      // Of the last entry that has added records to the schedule.
	schedules bool        // See [State.Schedules].
	skew      meta.Micros // How far the clock of due times is ahead of the machine's.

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
		term: st.Term, settings: q.Settings, cursor: st.Position.Offset, ahead: slices.Clone(q.Ranges), slots: map[meta.Offset]*slot{},
		due: never, serial: serial, settled: map[uint64]settledLease{},
		ordered: q.Settings.Options.Ordered, keys: map[uint64][]meta.Offset{}, schedule: newSchedule(q.Schedule),
	}
	m.start = m.cursor
	for i, r := range m.ahead { // Dead letters must not wait until a worker moves the cursor.
		if !isDying(r, q.Settings) {
			continue
		}
		for offset := r.First; offset < r.Next; offset++ {
			m.slots[offset] = &slot{offset: offset, failures: r.Failures}
			m.place(0, m.slots[offset])
		}
		m.ahead[i].Failures = entry.Done
	}
	return m
}

func isDying(r entry.Range, s entry.QueueSettings) bool {
	return r.Failures != entry.Done && r.Failures >= s.MaxAttempts
}

// lease leases the record that peek has returned. The receipt does not name the shard.
func (m *machine) lease(now meta.Micros) Receipt {
	s := m.take()
	m.serial++
	m.leases++
	s.state, s.serial, s.limit = leased, m.serial, never
	if ms := m.settings.Options.TimeoutMillis; ms != 0 {
		s.limit = now + meta.Micros(ms)*1000 + micros(timeoutGrace)
		if m.alone(s.offset) {
			s.limit += micros(aloneGrace)
		}
	}
	m.setDeadline(s, now+micros(m.firstLease()))
	return Receipt{Lineage: m.term.Lineage, Epoch: m.term.Epoch, Offset: s.offset, Attempt: s.failures + 1, Serial: s.serial}
}

// firstLease returns how long a lease lasts unless it is extended.
func (m *machine) firstLease() time.Duration {
	s := settingsOf(m.settings)
	if s.JobTimeout == 0 {
		return s.Lease
	}
	return min(s.Lease, s.JobTimeout+timeoutGrace)
}

func (m *machine) setDeadline(s *slot, until meta.Micros) {
	s.until, m.due = until, min(m.due, until)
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
			m.setDeadline(s, min(now+micros(cmp.Or(how.Duration, settingsOf(m.settings).Lease)), s.limit))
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
			retryAt = now + micros(how.Duration)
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
		m.passKey(now, s)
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
		if s.until == s.limit {
			s.reason = "the job timed out"
		}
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
	var keyed []*slot
	for offset, s := range m.slots {
		if offset >= start || s.state == leased || s.state == storing {
			continue
		}
		m.next.needed = true
		delete(m.slots, offset)
		if s.state == blocked {
			m.blocked--
		} else if s.key != 0 {
			keyed = append(keyed, s)
		}
	}
	for _, s := range keyed {
		m.passKey(0, s) // The next tick ends a delay that has passed.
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
	if !m.dirty() || m.issued > m.stored {
		return nil
	}
	m.writing, m.next = m.next, change{}
	m.issued++
	p := &entry.QueuePayload{Settings: m.writing.settings, Schedule: m.schedule.flush(), Ranges: joinRanges(m.writing.ranges)}
	if p.Schedule != nil && len(p.Schedule.Deferred) > 0 {
		m.deferring = m.issued
	}
	if p.Schedule != nil && m.mutations.keepDeferred {
		p.Schedule.Reopened = nil
	}
	return p
}

// dirty reports whether there is something to write.
func (m *machine) dirty() bool { return m.next.needed || m.schedule.change != nil }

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
