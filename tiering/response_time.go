package tiering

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
	// earliestRepeat keeps a pause of this process from being taken for a slow request.
	earliestRepeat = 100 * time.Millisecond

	// A repeat that does not help costs as much credit as this many timely responses earn.
	repeatCost = 10
	mostCredit = 8 * repeatCost
)

// responseTimes tracks how long successful reads have waited for their first MiB.
type responseTimes struct {
	mu     sync.Mutex
	recent []time.Duration // The last 64, oldest first.
	quiet  []time.Duration
	usual  usualTimes
	credit int
	earned chan struct{} // It is closed when there is credit for a repeat, and is nil while no request waits for that.
}

// usualTimes summarizes the recent response times. It is zero before the first.
type usualTimes struct {
	quiet              time.Duration // The least of the last three that did not compete with other requests.
	least, median, p90 time.Duration
}

// distant does not hold for a nearby bucket that is only busy with a scan.
func (u usualTimes) distant() bool { return u.quiet >= distantFrom || u.least >= 2*distantFrom }

func (u usualTimes) overloaded() bool { return u.median >= stallAfter }

// late is how long a read waits before it counts as much slower than usual.
func (u usualTimes) late() time.Duration { return max(earliestRepeat, 2*u.median, 3*u.p90/2) }

// hung is how long a read waits before its object may be suspected of hanging.
func (u usualTimes) hung() time.Duration { return max(stallAfter, 3*u.p90) }

func (r *responseTimes) get() usualTimes {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.usual
}

func (r *responseTimes) add(took time.Duration, alone bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if took < r.usual.late() {
		r.earn(1)
	}
	var buffer [64]time.Duration
	r.recent = append(r.recent[max(0, len(r.recent)+1-len(buffer)):], took)
	sorted, n := append(buffer[:0], r.recent...), len(r.recent)
	slices.Sort(sorted)
	if alone || r.quiet == nil {
		r.quiet = append(r.quiet[max(0, len(r.quiet)-2):], took)
	}
	r.usual = usualTimes{slices.Min(r.quiet), sorted[0], sorted[n/2], sorted[n*9/10]}
}

// earn adds credit. The caller holds r.mu.
func (r *responseTimes) earn(credit int) {
	r.credit = min(r.credit+credit, mostCredit)
	if r.earned != nil && r.credit >= repeatCost {
		close(r.earned)
		r.earned = nil
	}
}

// hasCredit returns a channel that is closed once there is credit for a repeat.
func (r *responseTimes) hasCredit() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.earned == nil {
		r.earned = make(chan struct{})
	}
	earned := r.earned
	r.earn(0)
	return earned
}

// mayRepeat takes the credit for a repeat, if one is likely to help.
func (r *responseTimes) mayRepeat() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.credit < repeatCost || r.usual.least < localBelow && !r.usual.distant() || r.usual.overloaded() {
		return false
	}
	r.credit -= repeatCost
	return true
}

// repeatHelped returns the credit of a repeat that was faster than the first request.
func (r *responseTimes) repeatHelped() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.earn(repeatCost)
}
