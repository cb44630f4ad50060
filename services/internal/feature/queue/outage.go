package queue

import (
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const (
	// outageJobs is the number of different jobs whose failures begin an outage. An ordered queue may have
	// fewer keys than that, so outageKeys suffice there before a job would become a dead letter.
	outageJobs, outageKeys = 5, 3
	// The pause between two probes of a shard is a quarter of the outage so far, within these limits. It is
	// shorter after a new job, because good jobs may follow a series of bad ones.
	minProbePause, newProbePause, maxProbePause = 50 * time.Millisecond, 500 * time.Millisecond, 5 * time.Second
	// minEarlyRetry is the shortest wait for a retry within a back-off, when too few jobs have failed to begin an outage.
	minEarlyRetry = 10 * time.Second
	// quietTime is how long after any success deliveries are not slowed down.
	quietTime = time.Second
	// reportLag is how much later than a success the failure of a job that ran beside it may be reported.
	reportLag = 250 * time.Millisecond
	// maxStreakSkew is how far the clock of another leader may be ahead for its results to count.
	maxStreakSkew = time.Minute
)

// outage notices when all jobs of a queue fail, and then lets the shard deliver only probes. An outage lasts until
// a job succeeds, but the probing ends with the grace period.
//
// It owns the results of recent jobs, the start of the outage, the time of the next probe and the parked records.
// Of a slot, it owns the fields probe, counted and failingSince, and the change to the state parked.
//
// Invariants:
//   - An outage begins only if it can be stored and the queue has a grace period.
//   - Only a success that disproves firstFailure ends an outage.
//   - Each parked slot is listed in parked. The list may also have records that were trimmed or cancelled since.
type outage struct {
	grace       time.Duration
	maxAttempts uint16

	streak       Streak
	since        meta.Micros // It is 0 if there is no outage.
	firstFailure Result
	nextProbe    meta.Micros

	// parked are failed records whose retry is due, and that let new records go first. Only those can show
	// whether there is an outage.
	parked []meta.Offset
	// Records that their handlers have postponed are parked too, and take turns with the others. They can
	// return any number of times, and so could keep all workers busy.
	postponedTurn bool
}

// newOutage continues the outage whose start an earlier term has stored. That time is 0 if there is none.
func newOutage(now, storedSince meta.Micros) outage {
	since := min(storedSince, now)
	return outage{since: since, firstFailure: Result{Serial: serialAt(since)}}
}

// configure applies the committed settings of the queue.
func (o *outage) configure(settings entry.QueueSettings) {
	o.grace = settingsOf(settings).Grace()
	o.maxAttempts = settings.MaxAttempts
}

func (o *outage) active() bool { return o.since != 0 }

func (o *outage) canBegin() bool { return !o.active() && o.grace > 0 }

// probing reports whether there is an outage whose grace period has not ended.
func (o *outage) probing(now meta.Micros) bool {
	return o.active() && now < o.since+micros(o.grace)
}

// slowed reports whether deliveries wait for the time of the next probe.
func (o *outage) slowed(now meta.Micros) bool {
	return o.probing(now) && now >= o.streak.Succeeded.Time+micros(quietTime)
}

// notBefore returns the time before which no record may be leased, or 0.
func (o *outage) notBefore(now meta.Micros) meta.Micros {
	if o.slowed(now) {
		return o.nextProbe
	}
	return 0
}

// learn adds results of this shard or of others, and reports whether they have ended an outage.
func (o *outage) learn(now meta.Micros, results Streak) (ended bool) {
	o.streak.merge(now, results)
	if !o.active() {
		return false
	}
	if !o.streak.disproves(o.firstFailure) {
		return false
	}
	o.since = 0
	return true
}

// countFailure adds the failure of a leased record to the streak, if it is the first of that record. It
// reports the same as learn.
func (o *outage) countFailure(now meta.Micros, s *slot) (ended bool) {
	if !o.onlyFailuresSince(s.failingSince) {
		s.failingSince = now
	}
	if s.failures > 0 || s.counted {
		return false
	}
	s.counted = true
	failure := Result{Serial: s.lease.serial, Time: now}
	return o.learn(now, Streak{Failed: [outageJobs]Result{failure}})
}

// detect begins an outage if enough jobs have failed, of which s is the newest. keysBlocked says that records wait
// for their keys. No later lease of this shard has a serial below nextSerial.
func (o *outage) detect(now meta.Micros, s *slot, keysBlocked bool, nextSerial uint64) (began bool) {
	if !o.canBegin() {
		return false
	}
	neededFailures := outageJobs
	if keysBlocked && s.onLastAttempt(o.maxAttempts) {
		neededFailures = outageKeys
	}
	first := o.streak.Failed[neededFailures-1]
	if first.Serial == 0 {
		return false
	}
	o.since = now
	o.nextProbe = now + micros(minProbePause)
	// The failure may come from a leader whose clock is ahead. The next success here must still disprove it.
	o.firstFailure = Result{Serial: min(first.Serial, nextSerial), Time: min(first.Time, now)}
	return true
}

// onlyFailuresSince reports whether no job is known to have succeeded after a failure at some time.
func (o *outage) onlyFailuresSince(failure meta.Micros) bool {
	return failure != 0 && o.streak.Succeeded.Time <= failure+micros(reportLag)
}

// earlyRetry returns when a record that has failed is retried within its back-off, or never. A quiet queue has too
// few jobs to begin an outage, and would not notice the end of one. But a bad job must not cost many more calls than
// it has attempts. So a job is retried early only if it has failed repeatedly while none has succeeded, and only if
// others fail too or its receiver is unavailable. The waits grow with the time of those failures.
func (o *outage) earlyRetry(now meta.Micros, s *slot, unavailable bool) meta.Micros {
	if o.probing(now) {
		return now + micros(maxProbePause)
	}
	failingFor := now - s.failingSince
	if !o.canBegin() || failingFor == 0 || failingFor >= micros(o.grace) {
		return never
	}
	othersFail := o.streak.Failed[outageKeys-1].Serial != 0
	if !othersFail && !unavailable {
		return never
	}
	return now + max(failingFor/4, micros(minEarlyRetry))
}

// noteDelivery takes a slot that is about to be leased. It decides whether the lease is a probe, and if so sets
// the time of the next.
func (o *outage) noteDelivery(now meta.Micros, s *slot) {
	o.postponedTurn = !s.yields()
	s.probe = o.slowed(now)
	if !s.probe {
		return
	}
	longestPause := maxProbePause
	if !s.tried() {
		longestPause = newProbePause
	}
	pause := max((now-o.since)/4, micros(minProbePause))
	o.nextProbe = now + min(pause, micros(longestPause))
}

// forgives reports whether a failure costs no attempt. A first attempt counts unless it was a probe, because
// the acknowledgements that disprove the outage may still be on their way.
func (o *outage) forgives(now meta.Micros, s *slot) bool {
	if !o.probing(now) {
		return false
	}
	return s.probe || s.failures > 0 || o.maxAttempts == 1
}

// forgivesUnreachable reports whether a call without a connection costs no attempt, although too few jobs have failed
// for an outage. Beginning one would use up the grace period of a quiet queue, because only a success ends it.
func (o *outage) forgivesUnreachable(now meta.Micros, s *slot) bool {
	if o.active() && !o.probing(now) && s.failingSince < o.since+micros(o.grace) {
		return false // The job has had the grace period of an outage.
	}
	return now-s.failingSince < micros(o.grace) && (s.failures > 0 || o.maxAttempts == 1)
}

// parks reports whether the retry of a slot lets new records go first.
func (o *outage) parks(now meta.Micros, s *slot) bool {
	if o.probing(now) {
		return s.tried()
	}
	return s.yields() || o.savesLastAttempt(s)
}

// savesLastAttempt reports whether the last attempt of a record waits until a later job succeeds, because an outage
// may be beginning. A single worker would otherwise use up one job after another.
func (o *outage) savesLastAttempt(s *slot) bool {
	oneAttemptLeft := s.failures+1 == o.maxAttempts
	laterJobSucceeded := s.lease.serial <= o.streak.Succeeded.Serial
	return o.canBegin() && s.reported && oneAttemptLeft && !laterJobSucceeded
}

// park puts a slot behind the other parked ones.
func (o *outage) park(s *slot) {
	s.state = parked
	o.parked = append(o.parked, s.offset)
}

// unpark removes and returns the first parked slot, or returns nil if that must go on waiting. idle says that the
// shard has nothing else to deliver. If early is set, the reason to park the slot still holds, and the caller must
// make it available without asking parks again.
func (o *outage) unpark(now meta.Micros, slots slotTable, idle bool) (s *slot, early bool) {
	s = o.firstParked(slots)
	if s == nil {
		return nil, false
	}
	hasAttempts := s.failures < o.maxAttempts
	early = hasAttempts && o.parks(now, s)
	if early {
		hasTurn := o.postponedTurn && s.yields() && !o.probing(now)
		if !idle && !hasTurn {
			return nil, false
		}
		o.postponedTurn = false
	}
	o.parked = o.parked[1:]
	return s, early
}

// firstParked drops the records that are no longer parked from the front of the list. It returns the first slot
// that remains, or nil.
func (o *outage) firstParked(slots slotTable) *slot {
	for len(o.parked) > 0 {
		if s := slots.inState(o.parked[0], parked); s != nil {
			return s
		}
		o.parked = o.parked[1:]
	}
	return nil
}
