package queue

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file has the part of a machine that describes, cancels and retries single jobs.

// JobState says where a job is on its way through a queue.
type JobState uint8

// The states. The numbers are those of the API.
const (
	JobWaiting JobState = iota + 1
	JobDelayed
	JobRunning
	JobRetrying
	JobDone
	JobDead
	JobCancelled
	JobRemoved
	JobBlocked // The job waits for its key, which only a list tells from JobWaiting, or is too large for a dead letter.
)

func (s JobState) cancellable() bool {
	return s == JobWaiting || s == JobDelayed || s == JobRetrying || s == JobBlocked
}

// JobStatus describes one job.
type JobStatus struct {
	State        JobState
	Failures     uint16
	Due, Started meta.Micros
	Reason       string
	Letter       *meta.Offset
	Redriven     bool
}

// cancellations returns those of a committed state, and those that are not committed yet.
func (m *machine) cancellations(st *State) []entry.Due {
	return append(slices.Clip(st.Position.Queue.Jobs.Cancelled), slices.Concat(m.writing.cancelled, m.next.cancelled)...)
}

// cancelledAhead counts the cancelled records that are not due yet.
func (m *machine) cancelledAhead(st *State) (n int) {
	for _, d := range m.cancellations(st) {
		if d.Time > st.Now {
			n++
		}
	}
	return n
}

// describe returns the status of the record with an offset and a due time, which is true once all changes so far are committed.
func (m *machine) describe(now meta.Micros, st *State, d entry.Due) JobStatus {
	s, job := m.slots[d.Offset], JobStatus{State: JobWaiting}
	var r entry.Range
	hold, postponed := m.delays.inherited(d.Offset)
	switch {
	case slices.ContainsFunc(m.cancellations(st), func(c entry.Due) bool { return c.Offset == d.Offset }):
		return JobStatus{State: JobCancelled}
	case s != nil:
		r.Failures, r.RetryAt, job.Reason = s.failures, s.until, s.reason
		postponed, hold.Failed = s.postponed, s.forgiven
	case d.Offset < st.Start:
		return JobStatus{State: JobRemoved}
	case m.delays.isScheduled(d):
	case d.Offset < m.cursor:
		r.Failures = entry.Done
	default:
		r = m.storedAt(d.Offset)
	}
	job.Failures = r.Failures &^ rejected
	switch {
	case r.Failures == entry.Done:
		return JobStatus{State: JobDone}
	case s != nil && s.state == leased:
		job.State, job.Started = JobRunning, grantTime(s.lease.serial)
	case s != nil && s.state == dying && s.tooLarge:
		job.State = JobBlocked
		job.Reason = "the job is too large for a dead letter, and stays unfinished until you cancel it: " + s.explain()
	case r.Failures >= m.settings.MaxAttempts || s != nil && s.state == dying:
		job.State = JobDead
	case r.RetryAt > now && retries(r, postponed, hold.Failed):
		job.State, job.Due = JobRetrying, r.RetryAt
	case r.RetryAt > now:
		job.State, job.Due = JobDelayed, r.RetryAt
	case d.Time > m.delays.dueClock(now):
		job.State, job.Due = JobDelayed, d.Time
	}
	return job
}

// retries reports whether a record that is not due waits because of a failure.
func retries(r entry.Range, postponed, forgiven bool) bool {
	if postponed {
		return forgiven
	}
	return r.Failures > 0
}

// changing reports whether a cancellation must wait for an entry or a scan.
func (m *machine) changing(d entry.Due) bool {
	return m.slots.inState(d.Offset, storing) != nil || m.delays.isScanning(d)
}

func (m *machine) noteCancelled(d entry.Due) {
	m.next.needed = true
	if !m.mutations.forgetCancelled {
		m.next.cancelled = append(m.next.cancelled, d)
	}
}

// cancel finishes a record that is cancellable and not changing.
func (m *machine) cancel(now meta.Micros, d entry.Due) {
	m.noteCancelled(d)
	switch s := m.slots[d.Offset]; {
	case s != nil && s.state == dying:
		m.letterStored(d.Offset)
	case s != nil:
		if s.state == blocked {
			m.order.withdraw(s)
		} else if i, found := slices.BinarySearch(m.ready, d.Offset); found {
			m.ready = slices.Delete(m.ready, i, i+1)
		}
		m.store(s, entry.Done, 0)
	case m.delays.isScheduled(d):
		m.delays.remove(d)
	default:
		m.next.ranges = append(m.next.ranges, doneRange(d.Offset))
		m.ahead = replica.MergeRanges(m.ahead, []entry.Range{doneRange(d.Offset)}, m.cursor, meta.MaxOffset)
	}
	if d.Time != 0 {
		m.delays.advance(now)
	}
}

// awaitsRetry reports whether a record with a status waits after a failure or a postponement.
func (m *machine) awaitsRetry(offset meta.Offset, job JobStatus) bool {
	return job.State == JobRetrying || job.State == JobDelayed && m.isPostponed(offset)
}

func (m *machine) isPostponed(offset meta.Offset) bool {
	if s := m.slots[offset]; s != nil {
		return s.postponed
	}
	_, postponed := m.delays.inherited(offset)
	return postponed
}

// retryNow ends the wait of a record that awaits a retry and is not changing. The stored time of a retry cannot be
// lowered, so the new one is stored as a postponement.
func (m *machine) retryNow(now meta.Micros, offset meta.Offset) {
	s := m.slots[offset]
	if s == nil {
		m.delays.inherit(offset, entry.Hold{Until: now, Failed: true})
		s = &slot{offset: offset} // It only serves to write the hold.
	}
	s.backoffEnd = 0
	m.delays.postpone(s, now, true)
	if !m.crowded {
		m.recordHold(s)
	}
	if s.state == delayed {
		m.place(now, s)
	}
}
