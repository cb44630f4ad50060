package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// lease leases the record that peek has returned. The receipt does not name the shard. If the lease goes into
// the next entry, the worker may get it only after that is committed.
func (m *machine) lease(now meta.Micros) Receipt {
	s, length := m.take(), m.firstLease()
	m.serial = max(m.serial+1, serialAt(now)+m.salt)
	m.leases++
	s.state, s.serial, s.limit, s.millis = leased, m.serial, m.timeLimit(now, s), 0
	m.outage.noteDelivery(now, s)
	m.delays.endPostponement(s)
	s.unclaimed, s.assured = false, 0
	m.permits.count--
	m.setDeadline(s, now+micros(length))
	m.recordLease(s, length)
	return Receipt{Lineage: m.term.Lineage, Epoch: m.term.Epoch, Offset: s.offset, Attempt: s.failures + 1, Serial: s.serial}
}

// settle applies a worker's action to one lease. It returns false if the receipt is stale. A
// request that is repeated with the same action succeeds again.
func (m *machine) settle(now meta.Micros, r Receipt, how *Settlement) (ticket, bool) {
	current := r.Lineage == m.term.Lineage
	lease := settledLease{r.Offset, how.Action}
	if current && (m.settled[r.Serial] == lease || m.older[r.Serial] == lease) {
		return m.ticket(), true
	}
	s := m.slots[r.Offset]
	if s == nil || s.state != leased {
		return 0, current && how.Action == Ack && m.ackedBefore(r)
	}
	if valid := current && r.Serial == s.serial && r.Attempt == s.failures+1 && now < s.until; !valid && !m.mutations.anyReceipt {
		return 0, false
	}
	unanswered := how.Strict && s.assured != 0 && s.recorded > m.stored // The worker still waits for an extension.
	if how.Strict && (s.unclaimed || unanswered) && now >= s.assured {
		s.unclaimed = true
		if how.Action == Ack { // The handler has returned, so the job can run again.
			m.expire(now, s)
		}
		return 0, false
	}
	s.unclaimed = false
	if how.Action == Extend {
		length := cmp.Or(how.Duration, millis(m.settings.LeaseMillis))
		if !m.mutations.expireEarly {
			m.setDeadline(s, min(now+micros(length), s.limit))
		}
		if how.Strict && m.storesLeases() && !unanswered {
			// If the answer is lost, the worker counts from when it sent the request.
			s.assured, s.millis = now+micros(length-length/10), 0
		}
		m.recordLease(s, length)
		return s.recorded, true
	}
	m.leases--
	if len(m.settled) >= remembered {
		m.settled, m.older = make(map[uint64]settledLease, remembered), m.settled
	}
	m.settled[r.Serial] = lease
	switch how.Action {
	case Ack:
		m.learn(now, Streak{Succeeded: Result{s.serial, now}})
		m.store(s, entry.Done, 0)
	case Nack:
		s.reason, s.reported, s.expiries = how.Reason, true, 0
		// A worker of an earlier release, which sets no UseBackoff, also reports a failure when an outage of the
		// cluster has made it stop the job.
		if how.UseBackoff == 0 && r.Epoch < m.term.Epoch && now-grantTime(s.serial) >= micros(millis(s.millis)) {
			m.postpone(s, now+micros(m.delays.retryDelay(s, how)), true)
			break
		}
		m.noteFailure(now, s)
		m.fail(now, s, m.delays.retryDelay(s, how))
	case Reject:
		s.reason = how.Reason
		m.store(s, (s.failures+1)|rejected, 0)
	case Postpone:
		s.reported, s.expiries = true, 0
		m.enableJobs() // The caller has seen the feature, which this broker may not have yet.
		m.postpone(s, now+micros(how.Duration), false)
	default:
		m.giveBack(now, s)
		return s.recorded, true
	}
	return m.ticket(), true
}

// ackedBefore reports whether an earlier leader has finished the record of one of its leases. Its answer may be lost.
func (m *machine) ackedBefore(r Receipt) bool {
	return m.jobs && r.Epoch < m.term.Epoch && r.Offset >= m.initial.Start && m.initial.nextUnfinished(r.Offset) != r.Offset &&
		!slices.ContainsFunc(m.initial.Position.Queue.Jobs.Cancelled, func(d entry.Due) bool { return d.Offset == r.Offset })
}

// expire ends a lease whose time is over.
func (m *machine) expire(now meta.Micros, s *slot) {
	m.leases--
	if s.unclaimed { // The former leader may have failed before a worker got the record.
		m.giveBack(now, s)
		return
	}
	s.reason, s.reported = "the lease expired", false
	if s.until == s.limit {
		s.reason = "the job timed out"
		m.noteFailure(now, s)
	}
	s.expiries++
	m.fail(now, s, m.delays.retryDelay(s, &Settlement{}))
}

// fail ends an attempt that has failed.
func (m *machine) fail(now meta.Micros, s *slot, delay time.Duration) {
	switch retryAt := now + micros(delay); {
	case m.outage.forgives(now, s):
		m.postpone(s, retryAt, true)
	case delay > 0:
		m.store(s, s.failures+1, retryAt)
	default:
		m.store(s, s.failures+1, 0)
	}
}

// postpone ends a lease at the cost of no attempt, and delays the record.
func (m *machine) postpone(s *slot, until meta.Micros, forgiven bool) {
	m.delays.postpone(s, until, forgiven)
	s.state = storing
	m.next.slots = append(m.next.slots, s)
	m.recordHold(s)
}

// giveBack ends a lease at the cost of no attempt.
func (m *machine) giveBack(now meta.Micros, s *slot) {
	if s.millis != 0 {
		m.recordHold(s)
	}
	s.until = 0
	m.place(now, s)
}

// learn adds results of this shard or of others. The next entry stores the end of an outage.
func (m *machine) learn(now meta.Micros, results Streak) {
	if ended := m.outage.learn(now, results); ended {
		m.next.needed = true
	}
}

// noteFailure counts a failure toward an outage. The entry that ends the attempt stores the start of one.
func (m *machine) noteFailure(now meta.Micros, s *slot) {
	if ended := m.outage.countFailure(now, s); ended {
		m.next.needed = true
	}
	m.outage.detect(now, s, m.order.hasBlocked(), max(m.serial+1, serialAt(now)))
}
