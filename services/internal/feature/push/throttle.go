package push

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	background "github.com/varve-io/varve/services/internal/base/job"
)

const (
	// generalRefusals is how many different jobs must be refused, without a success, to show that the jobs are not the cause.
	generalRefusals = 3
	// After suspectRefusals, a job's refusals no longer lower the limit. After freeRefusals, they cost attempts.
	suspectRefusals, freeRefusals = 3, 10
	// After maxRefusals they do so even if all jobs are refused, since a few bad jobs may be all that is left.
	maxRefusals = 100
	// A refused job waits for minRefusalDelay at first, and twice as long after each further refusal.
	minRefusalDelay, maxRefusalDelay = 100 * time.Millisecond, 2 * time.Second
	// The pause after a refusal of the only running call doubles each time. It is shorter after a job's first
	// refusal, because good jobs may follow a series of bad ones.
	minProbePause, newProbePause, maxProbePause = 100 * time.Millisecond, 500 * time.Millisecond, 5 * time.Second
	// A receiver that has refused calls until the pause reached downPause was down, so its earlier limit means nothing.
	downPause = time.Second
	// A success raises the limit by growth divided by the limit, so that the shards with few calls gain on the others.
	// The bounds keep the share of refused calls low, and let a high limit return in reasonable time.
	growth, minGrowth, maxGrowth = 0.3, 0.05, 0.15
	// maxRemembered bounds the counts of refusals, because a cancelled job leaves its count behind.
	maxRemembered = 10_000
)

// throttle adapts the calls of one shard to a receiver that refuses some of them. It does no I/O and has no clock.
// The zero value allows the configured concurrency.
//
// A refusal lowers the limit to the calls that are still running, since the receiver has accepted those. Successes
// raise it again. If no call is running, the next one waits for a pause. Shards exchange nothing: as with the
// connections of TCP, they find their shares of the receiver's capacity from the refusals alone.
type throttle struct {
	limit      float64 // It is 0 if only the configured concurrency applies.
	recovering bool    // The receiver was down, and has refused nothing since. Each success adds a whole call.
	pause      time.Duration
	usualCall  time.Duration // A moving average of the successful ones.

	refusals     map[meta.Offset]refusals
	sinceSuccess []meta.Offset // The jobs that were refused since the last success, up to generalRefusals.
}

// refusals counts how often a job has been refused in a row.
type refusals struct {
	all   int
	alone int // The first, and those at a time when the receiver did not refuse all jobs.
}

// verdict says what follows a refusal.
type verdict struct {
	free  bool          // It costs the job no attempt.
	delay time.Duration // Of the job, if it is free.
	pause time.Duration // Before the shard's next call.
}

// allowed returns the most calls at once.
func (t *throttle) allowed(concurrency int) int {
	if t.limit == 0 {
		return concurrency
	}
	return min(int(t.limit), concurrency)
}

// succeeded notes a call that has finished its job.
func (t *throttle) succeeded(offset meta.Offset, concurrency int, took time.Duration) {
	t.admitted(offset)
	t.usualCall = (7*cmp.Or(t.usualCall, took) + took) / 8
	if t.limit == 0 {
		return
	}
	if t.recovering {
		t.limit++
	} else {
		t.limit += min(max(growth/t.limit, minGrowth), maxGrowth)
	}
	if t.limit >= float64(concurrency) {
		t.limit = 0
	}
}

// admitted notes that the receiver has not refused a call, whatever became of it.
func (t *throttle) admitted(offset meta.Offset) {
	delete(t.refusals, offset)
	t.sinceSuccess = t.sinceSuccess[:0]
	t.pause = 0
}

// refused notes a refusal, given the number of other calls that are running.
func (t *throttle) refused(offset meta.Offset, others, concurrency int) verdict {
	n, general := t.count(offset)
	delay := background.Backoff{First: minRefusalDelay, Max: maxRefusalDelay}.Delay(n.alone)
	v := verdict{delay: delay + rand.N(delay/4)}
	v.free = n.all <= maxRefusals && (general || n.alone <= freeRefusals)
	if !general && n.alone > suspectRefusals {
		return v
	}
	// One refusal in a quiet moment says little about the capacity, so it at most halves the limit.
	t.limit = float64(max(min(others, t.allowed(concurrency)), t.allowed(concurrency)/2, 1))
	if others == 0 {
		t.pause = background.Backoff{First: minProbePause, Max: maxProbePause}.After(t.pause)
		v.pause = t.pause
	}
	if n.all == 1 {
		v.pause = min(v.pause, newProbePause)
	}
	t.recovering = t.pause >= downPause
	return v
}

// count adds a refusal of a job, and reports whether the receiver refuses all jobs.
func (t *throttle) count(offset meta.Offset) (n refusals, general bool) {
	if len(t.sinceSuccess) < generalRefusals && !slices.Contains(t.sinceSuccess, offset) {
		t.sinceSuccess = append(t.sinceSuccess, offset)
	}
	general = len(t.sinceSuccess) == generalRefusals
	if t.refusals == nil || len(t.refusals) >= maxRemembered {
		t.refusals = map[meta.Offset]refusals{}
	}
	n = t.refusals[offset]
	n.all++
	if !general || n.alone == 0 {
		n.alone++
	}
	t.refusals[offset] = n
	return n, general
}

// relax allows one more call if all that a lowered limit allows are running, and none has begun for an unusually long
// time. Only a success could raise the limit otherwise. It reports whether it has done so.
func (t *throttle) relax(running int, silence time.Duration) bool {
	if t.limit == 0 || running < int(t.limit) || silence < max(2*t.usualCall, maxProbePause) {
		return false
	}
	t.limit++
	return true
}
