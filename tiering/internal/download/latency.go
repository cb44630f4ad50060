package download

import (
	"slices"
	"sync"
	"time"
)

const (
	// distantFrom is the response time from which a scan needs many requests at once.
	distantFrom = 10 * time.Millisecond
	// localBelow is the least response time of a store on this machine, where a second request would wait
	// for the same disk or processor.
	localBelow = 2 * time.Millisecond
	// earliestHedge keeps a pause of this process from being taken for a slow request.
	earliestHedge = 100 * time.Millisecond

	// A hedged request that does not help costs as much credit as this many timely responses earn.
	hedgeCost  = 10
	mostCredit = 8 * hedgeCost

	recentSamples = 64
	quietSamples  = 3
)

// latency summarizes the bucket's recent response times. It is zero before the first response.
type latency struct {
	quiet  time.Duration // The least of the last few that did not compete with other requests.
	least  time.Duration
	median time.Duration
	p90    time.Duration
}

// distant does not hold for a nearby bucket that is only busy with a scan.
func (l latency) distant() bool { return l.quiet >= distantFrom || l.least >= 2*distantFrom }

func (l latency) local() bool { return l.least < localBelow && !l.distant() }

func (l latency) overloaded() bool { return l.median >= StallAfter }

// late is how long a read waits before it counts as much slower than usual.
func (l latency) late() time.Duration { return max(earliestHedge, 2*l.median, 3*l.p90/2) }

// hung is how long a read waits before its object may be suspected of hanging.
func (l latency) hung() time.Duration { return max(StallAfter, 3*l.p90) }

// latencyTracker tracks how long successful reads have waited for their first part, and the credit
// that limits hedged requests.
type latencyTracker struct {
	mu      sync.Mutex
	recent  []time.Duration // Oldest first.
	quiet   []time.Duration // The same for requests that did not compete with others.
	summary latency
	credit  int
	earned  chan struct{} // It is closed when there is credit for a hedge, and is nil while no request waits for that.
}

func (t *latencyTracker) get() latency {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.summary
}

// add records a response time. Alone says that the request did not compete with others.
func (t *latencyTracker) add(took time.Duration, alone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if took < t.summary.late() {
		t.earn(1)
	}
	t.recent = appendBounded(t.recent, took, recentSamples)
	if alone || t.quiet == nil {
		t.quiet = appendBounded(t.quiet, took, quietSamples)
	}
	var buffer [recentSamples]time.Duration
	sorted := append(buffer[:0], t.recent...)
	slices.Sort(sorted)
	t.summary = latency{
		quiet:  slices.Min(t.quiet),
		least:  sorted[0],
		median: sorted[len(sorted)/2],
		p90:    sorted[len(sorted)*9/10],
	}
}

// appendBounded appends a value, and drops the oldest if the list would have more than most.
func appendBounded[T any](values []T, value T, most int) []T {
	if len(values) == most {
		values = values[1:]
	}
	return append(values, value)
}

// earn adds credit. The caller holds t.mu.
func (t *latencyTracker) earn(credit int) {
	t.credit = min(t.credit+credit, mostCredit)
	if t.earned != nil && t.credit >= hedgeCost {
		close(t.earned)
		t.earned = nil
	}
}

// hasCredit returns a channel that is closed once there is credit for a hedge.
func (t *latencyTracker) hasCredit() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.earned == nil {
		t.earned = make(chan struct{})
	}
	earned := t.earned
	t.earn(0)
	return earned
}

// mayHedge takes the credit for a hedge, if one is likely to help.
func (t *latencyTracker) mayHedge() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.credit < hedgeCost {
		return false
	}
	if t.summary.local() || t.summary.overloaded() {
		return false
	}
	t.credit -= hedgeCost
	return true
}

// hedgeHelped returns the credit of a hedge that was faster than the first request.
func (t *latencyTracker) hedgeHelped() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.earn(hedgeCost)
}
