package fitness

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// overdueAfter is the time after which an unfinished probe counts as failing.
	overdueAfter = 2 * time.Second
	// A part that stays slow is not probed without end: after restAfter slow probes in a row, each further
	// burst is followed by a rest, in which only a failure is a reason to probe.
	restAfter, burst, rest = 60, 10, 2 * time.Minute
	// maxError bounds the characters of an error in a report.
	maxError = 240
)

// Meter measures one part. Probes decide its condition, because they are the same on every broker,
// whatever its load. Ordinary work only tells when to probe. The exception is a write to the disk that
// does not end, since that stops the log even if other files work. It is safe for concurrent use.
type Meter struct {
	part Part

	mu        sync.Mutex
	lastWork  Work
	work      map[Work]time.Time // When each unfinished piece of work becomes slow.
	suspicion urgency            // From the work since the last probe began.

	probing      time.Time // The start of the probe in flight, or zero.
	lastProbe    time.Time // The end of the last one.
	failingSince time.Time // Zero after a success.
	workingSince time.Time
	slowProbes   int // In a row.
	lastError    string
	durations    []time.Duration // Of the last probes, the oldest first.
}

// urgency is a reason to probe.
type urgency int

const (
	none urgency = iota
	slowness
	failure
)

// Work identifies a piece of ordinary work.
type Work uint64

// newMeter returns a meter that has measured nothing.
func newMeter(part Part) *Meter {
	return &Meter{part: part, work: map[Work]time.Time{}, workingSince: time.Now()}
}

// Begin notes the start of ordinary work, which may take extra time for its size.
func (m *Meter) Begin(extra time.Duration) Work {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastWork++
	m.work[m.lastWork] = time.Now().Add(m.part.slowFrom() + extra)
	return m.lastWork
}

// End notes the end of ordinary work.
func (m *Meter) End(w Work, failed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if failed {
		m.suspicion = failure
	} else if time.Now().After(m.work[w]) {
		m.suspicion = max(m.suspicion, slowness)
	}
	delete(m.work, w)
}

// lateBy returns how long the oldest unfinished work has been slow. m.mu is held.
func (m *Meter) lateBy() (late time.Duration) {
	for _, due := range m.work {
		late = max(late, time.Since(due))
	}
	return late
}

// needsProbe reports whether the brokers' reports or ordinary work give a reason to probe.
func (m *Meter) needsProbe(asked urgency) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	reason, late := max(asked, m.suspicion), m.lateBy()
	if reason == failure || late >= probeTimeout {
		return true
	}
	if m.slowProbes >= restAfter && m.slowProbes%burst == 0 && time.Since(m.lastProbe) < rest {
		return false
	}
	return reason == slowness || late > 0
}

// beginProbe notes the start of a probe.
func (m *Meter) beginProbe() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.probing = time.Now()
	m.suspicion = none
}

// cancelProbe forgets a probe that says nothing about the part.
func (m *Meter) cancelProbe() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.probing = time.Time{}
}

// record takes the result of a probe that has just ended.
func (m *Meter) record(took time.Duration, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	began := now.Add(-took)
	if began.Sub(m.lastProbe) > freshFor { // Probes from before a pause say nothing about the present.
		m.durations = nil
		m.failingSince = time.Time{}
	}
	m.probing = time.Time{}
	m.lastProbe = now
	m.slowProbes++
	if took < m.part.slowFrom() || err != nil {
		m.slowProbes = 0
	}
	m.durations = append(m.durations[max(0, len(m.durations)+1-window):], took)
	if err == nil && took < probeTimeout {
		m.failingSince = time.Time{}
		m.lastError = ""
		return
	}
	m.lastError = ""
	if took < probeTimeout {
		m.lastError = fmt.Sprintf("%.*s", maxError, strings.Join(strings.Fields(err.Error()), " "))
	}
	if m.failingSince.IsZero() {
		m.failingSince = began
	}
	m.workingSince = now
}

// condition returns what the meter knows now.
func (m *Meter) condition() Condition {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.probed()
	// An overdue write adds to what the probes have found. If it replaced that, a disk whose every sync
	// takes several seconds would have no lasting fault.
	if late := m.lateBy(); m.part == Disk && late >= overdueAfter {
		m.workingSince = time.Now()
		c.Working = 0
		c.Failing = max(c.Failing, late)
		c.Slowest = max(c.Slowest, late)
		c.Troubled = true
	}
	return c
}

// probed returns the condition according to the probes. m.mu is held.
func (m *Meter) probed() (c Condition) {
	inFlight := !m.probing.IsZero()
	if inFlight && time.Since(m.probing) >= overdueAfter {
		c.Failing = time.Since(m.probing)
		c.Troubled = true
	}
	pause := time.Since(m.lastProbe)
	if inFlight {
		pause = m.probing.Sub(m.lastProbe)
	}
	if pause > freshFor {
		return c
	}
	if !m.failingSince.IsZero() {
		c.Failing = max(time.Since(m.failingSince), time.Nanosecond)
		c.Error = m.lastError
	}
	if c.Failing == 0 {
		c.Working = time.Since(m.workingSince)
	}
	c.Troubled = c.Failing > 0 || m.durations[len(m.durations)-1] >= m.part.slowFrom()
	c.Measured = len(m.durations) == window
	c.Fastest = slices.Min(m.durations)
	c.Slowest = max(slices.Max(m.durations), c.Failing)
	return c
}
