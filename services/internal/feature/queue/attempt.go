package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file has the part of a machine that begins and ends the attempts of a record.

// lease leases the record that peek has returned. The receipt does not name the shard. If the lease goes into
// the next entry, the worker may get it only after that is committed.
func (m *machine) lease(now meta.Micros) Receipt {
	s := m.take()
	m.outage.noteDelivery(now, s) // It reads the postponement, which ends next.
	m.delays.endPostponement(s)
	m.permits.count--
	receipt := m.leases.grant(now, s)
	m.recordLease(s, m.leases.firstLength())
	return receipt
}

// settle applies a worker's action to one lease. It returns false if the receipt is stale. A
// request that is repeated with the same action succeeds again.
func (m *machine) settle(now meta.Micros, r Receipt, settlement *Settlement) (ticket, bool) {
	action := settlement.Action
	if m.leases.wasSettled(r, action) {
		return m.ticket(), true
	}
	s := m.slots.inState(r.Offset, leased)
	if s == nil {
		return 0, action == Ack && m.ackedBefore(r)
	}
	if !m.leases.accepts(now, s, r) {
		return 0, false
	}
	s.lease.claim()
	if action == Extend {
		length := m.leases.extend(now, s, settlement.Duration)
		m.recordLease(s, length)
		return s.recorded, true
	}
	m.leases.settle(r, action)
	switch action {
	case Ack:
		m.learn(now, Streak{Succeeded: Result{Serial: s.lease.serial, Time: now}})
		m.store(s, entry.Done, 0)
	case Nack:
		m.nack(now, s, settlement)
	case Reject:
		s.reason = settlement.Reason
		m.store(s, (s.failures+1)|rejected, 0)
	case Postpone:
		s.reason = cmp.Or(settlement.Reason, s.reason)
		s.noteReport()
		m.postpone(s, now+micros(settlement.Duration), false)
	default:
		m.giveBack(now, s)
		return s.recorded, true
	}
	return m.ticket(), true
}

// nack ends an attempt whose worker has reported a failure.
func (m *machine) nack(now meta.Micros, s *slot, settlement *Settlement) {
	s.reason = settlement.Reason
	s.noteReport()
	delay := m.delays.retryDelay(s, settlement)
	m.noteFailure(now, s)
	if settlement.UseBackoff == On {
		m.backOff(now, s, delay, settlement)
		return
	}
	s.backoffEnd = 0
	m.fail(now, s, delay)
}

// backOff ends a failed attempt whose delay is a back-off, and was not asked for by the handler. If the failure looks
// like a part of an outage, the record is retried earlier, at the cost of no attempt. A later term knows of an
// early retry only if it is stored as a hold.
func (m *machine) backOff(now meta.Micros, s *slot, delay time.Duration, how *Settlement) {
	switch {
	case m.outage.forgives(now, s), how.Unreachable && m.outage.forgivesUnreachable(now, s):
		m.postpone(s, now+micros(min(delay, maxProbePause)), true)
		return
	case now < s.backoffEnd:
		m.postpone(s, s.backoffEnd, true)
	default:
		m.fail(now, s, delay)
		s.backoffEnd = s.until
	}
	s.until = min(s.until, m.outage.earlyRetry(now, s, how.Unavailable))
}

// shortenBackoffs lets the records whose failures have begun an outage serve as its probes.
func (m *machine) shortenBackoffs(now meta.Micros) {
	for _, s := range m.slots {
		waits := s.state == delayed || s.state == storing
		if waits && now < s.backoffEnd && !s.yields() && m.outage.onlyFailuresSince(s.failingSince) {
			s.until = min(s.until, m.outage.earlyRetry(now, s, false))
			m.delays.watch(s)
		}
	}
}

// ackedBefore reports whether an earlier leader has finished the record of one of its leases. Its answer may be lost.
func (m *machine) ackedBefore(r Receipt) bool {
	fromEarlierLeader := r.Lineage == m.term.Lineage && r.Epoch < m.term.Epoch
	if !fromEarlierLeader {
		return false
	}
	finished := r.Offset >= m.initial.Start && m.initial.nextUnfinished(r.Offset) != r.Offset
	if !finished {
		return false
	}
	cancelled := slices.ContainsFunc(m.initial.Position.Queue.Jobs.Cancelled, func(d entry.Due) bool { return d.Offset == r.Offset })
	return !cancelled
}

// expire ends a lease whose time is over.
func (m *machine) expire(now meta.Micros, s *slot) {
	switch m.leases.expire(s) {
	case expiredUnclaimed: // The former leader may have failed before a worker got the record.
		m.giveBack(now, s)
		return
	case expiredUnextended:
		s.reason = "the lease expired"
	case expiredAtLimit:
		s.reason = "the job timed out"
		m.noteFailure(now, s)
	}
	s.reported = false
	s.backoffEnd = 0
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
	if s.lease.isStored() {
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
	if began := m.outage.detect(now, s, m.order.hasBlocked(), m.leases.minNextSerial(now)); began {
		m.shortenBackoffs(now)
	}
}
