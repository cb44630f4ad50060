package queue

import (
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
