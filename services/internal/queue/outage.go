package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has the part of a machine that notices when all jobs fail, and then only probes.

const (
	// outageJobs is the number of different jobs whose failures begin an outage. An ordered queue may have
	// fewer keys than that, so outageKeys suffice there before a job would become a dead letter.
	outageJobs, outageKeys = 5, 3
	// The pause between two probes of a shard is a quarter of the outage so far, within these limits. It is
	// shorter after a new job, because good jobs may follow a series of bad ones.
	minProbePause, newProbePause, maxProbePause = 50 * time.Millisecond, 500 * time.Millisecond, 5 * time.Second
	// quietTime is how long after any success deliveries are not slowed down.
	quietTime = time.Second
	// reportLag is how much later than a success the failure of a job that ran beside it may be reported.
	reportLag = 250 * time.Millisecond
	// maxStreakSkew is how far the clock of another leader may be ahead for its results to count.
	maxStreakSkew = time.Minute
)

// Result is the serial of a lease, and the time at which its worker settled it.
type Result struct {
	Serial uint64
	Time   meta.Micros
}

// Streak holds the first failures of jobs that no success has followed, both in the order of delivery and in time.
// Neither order suffices alone: when a database fails, an earlier job may still succeed, and a later one may have.
//
// Each shard sees only some of the jobs. Brokers therefore pass on streaks with the settlements that they route.
type Streak struct {
	Succeeded Result             // The highest values of all acknowledgements.
	Failed    [outageJobs]Result // The highest serials first. Unused places are zero.
}

// merge adds the results of another streak.
func (s *Streak) merge(now meta.Micros, o Streak) {
	future := func(r Result) bool { return max(r.Time, grantTime(r.Serial)) > now+micros(maxStreakSkew) }
	if !future(o.Succeeded) {
		s.Succeeded = Result{max(s.Succeeded.Serial, o.Succeeded.Serial), max(s.Succeeded.Time, o.Succeeded.Time)}
	}
	if s.Failed[0].Serial == 0 && o.Failed[0].Serial == 0 {
		return
	}
	failed := slices.DeleteFunc(slices.Concat(s.Failed[:], o.Failed[:]), func(r Result) bool { return s.disproves(r) || future(r) })
	slices.SortFunc(failed, func(a, b Result) int { return cmp.Compare(b.Serial, a.Serial) })
	clear(s.Failed[copy(s.Failed[:], slices.Compact(failed)):])
}

// disproves reports whether a success shows that a failure was no part of an outage.
func (s *Streak) disproves(failure Result) bool {
	return failure.Serial <= s.Succeeded.Serial && failure.Time <= s.Succeeded.Time+micros(reportLag)
}

// outage is a period in which all jobs fail. It lasts until one succeeds, but the probing ends with the grace period.
type outage struct {
	since     meta.Micros // It is 0 if there is no outage.
	first     Result      // The outage ends when this failure is disproved.
	nextProbe meta.Micros
	// parked are failed records whose retry is due, and that let new records go first. Only those can show
	// whether there is an outage.
	parked []meta.Offset
	// Records that their handlers have postponed are parked too, and take turns with the others. They can
	// return any number of times, and so could keep all workers busy.
	postponedTurn bool
}

// learn adds results of this shard or of others.
func (m *machine) learn(now meta.Micros, news Streak) {
	m.streak.merge(now, news)
	if m.outage.since != 0 && m.streak.disproves(m.outage.first) {
		m.outage.since, m.next.needed = 0, true
	}
}

func (m *machine) noteFailure(now meta.Micros, s *slot) {
	if s.failures == 0 && !s.counted {
		s.counted = true
		m.learn(now, Streak{Failed: [outageJobs]Result{{s.serial, now}}})
	}
	needed := outageJobs
	if m.blocked > 0 && s.failures+1 >= m.settings.MaxAttempts {
		needed = outageKeys
	}
	if first := m.streak.Failed[needed-1]; first.Serial != 0 && m.awaitsOutage() {
		m.outage.since, m.outage.nextProbe = now, now+micros(minProbePause)
		m.outage.first = Result{min(first.Serial, max(m.serial+1, serialAt(now))), min(first.Time, now)} // Another clock may be ahead.
	}
}

func (m *machine) awaitsOutage() bool {
	return m.outage.since == 0 && m.jobs && settingsOf(m.settings).Grace() > 0
}

func (m *machine) probing(now meta.Micros) bool {
	return m.outage.since != 0 && now < m.outage.since+micros(settingsOf(m.settings).Grace())
}

// slowed reports whether deliveries wait for the time of the next probe.
func (m *machine) slowed(now meta.Micros) bool {
	return m.probing(now) && now >= m.streak.Succeeded.Time+micros(quietTime)
}

func (s *slot) tried() bool { return s.failures > 0 || s.reported || s.postponed }

func (s *slot) yields() bool { return s.postponed && !s.forgiven }

// startProbe reports whether the new lease of a slot is a probe, and sets the time of the next.
func (m *machine) startProbe(now meta.Micros, s *slot) bool {
	if !m.slowed(now) {
		return false
	}
	most := maxProbePause
	if !s.tried() {
		most = newProbePause
	}
	m.outage.nextProbe = now + min(max((now-m.outage.since)/4, micros(minProbePause)), micros(most))
	return true
}

// forgives reports whether a failure costs no attempt. A first attempt counts unless it was a probe, because
// the acknowledgements that disprove the outage may still be on their way.
func (m *machine) forgives(now meta.Micros, s *slot) bool {
	return m.probing(now) && (s.probe || s.failures > 0 || m.settings.MaxAttempts == 1)
}

// parks reports whether the retry of a slot lets new records go first. Outside an outage, a last attempt does
// so until a later job succeeds. A single worker would otherwise use up one job after another.
func (m *machine) parks(now meta.Micros, s *slot) bool {
	if m.probing(now) {
		return s.tried()
	}
	return s.yields() || s.reported && s.failures+1 == m.settings.MaxAttempts && s.serial > m.streak.Succeeded.Serial && m.awaitsOutage()
}

// unpark makes the parked records available that need not wait any more, and with force at least one. It reports
// whether it has changed anything.
func (m *machine) unpark(now meta.Micros, force bool) bool {
	o, before := &m.outage, len(m.outage.parked)
	for ; len(o.parked) > 0; o.parked = o.parked[1:] {
		switch s := m.slots[o.parked[0]]; {
		case s == nil || s.state != parked:
		case !m.parks(now, s) || s.failures >= m.settings.MaxAttempts:
			m.place(now, s)
		case force && len(m.ready) == 0, o.postponedTurn && s.yields() && !m.probing(now):
			s.state, m.ready, o.postponedTurn = available, insert(m.ready, s.offset), false
		default:
			return len(o.parked) < before
		}
	}
	return before > 0
}
