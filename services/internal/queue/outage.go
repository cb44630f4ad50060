package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has the part of a machine that notices when all jobs fail, and then only probes.

const (
	// outageJobs is the number of different jobs whose failures begin an outage.
	outageJobs = 5
	// The pause between two probes of a shard is a quarter of the outage so far, within these limits.
	minProbePause, maxProbePause = 50 * time.Millisecond, 5 * time.Second
	// maxStreakSkew is how far the clock of another leader may be ahead for its results to count.
	maxStreakSkew = time.Minute
)

// Streak holds the newest results of a queue, as the serials of their leases. Results are ordered by delivery
// and not by arrival, because workers batch their acknowledgements and report failures at once.
//
// Each shard sees only some of the jobs. Brokers therefore pass on streaks with the settlements that they route.
type Streak struct {
	Succeeded uint64
	Failed    [outageJobs]uint64 // The first failures of later jobs, newest first. Unused places are 0.
}

// merge adds the results of another streak, up to a serial.
func (s *Streak) merge(o Streak, limit uint64) {
	if o.Succeeded <= limit {
		s.Succeeded = max(s.Succeeded, o.Succeeded)
	}
	if s.Failed[0] == 0 && o.Failed[0] == 0 {
		return
	}
	failed := slices.DeleteFunc(slices.Concat(s.Failed[:], o.Failed[:]), func(n uint64) bool { return n <= s.Succeeded || n > limit })
	slices.SortFunc(failed, func(a, b uint64) int { return cmp.Compare(b, a) })
	clear(s.Failed[copy(s.Failed[:], slices.Compact(failed)):])
}

func streakLimit(now meta.Micros) uint64 { return serialAt(now + micros(maxStreakSkew)) }

// outage is a period in which all jobs fail. It lasts until one succeeds, but the probing ends with the grace period.
type outage struct {
	since     meta.Micros // It is 0 if there is no outage.
	serial    uint64      // The success of this lease or a later one ends the outage.
	nextProbe meta.Micros
	// parked are the failed records whose retry is due, in the order in which they are probed. New records
	// go first, or a few bad jobs could prolong the outage.
	parked []meta.Offset
}

// learn adds the results of other shards.
func (m *machine) learn(now meta.Micros, o Streak) {
	m.streak.merge(o, streakLimit(now))
	m.noteSuccess(0)
}

func (m *machine) noteSuccess(serial uint64) {
	m.streak.Succeeded = max(m.streak.Succeeded, serial)
	if m.outage.since != 0 && m.streak.Succeeded >= m.outage.serial {
		m.outage.since, m.next.needed = 0, true
	}
}

func (m *machine) noteFailure(now meta.Micros, s *slot) {
	var result Streak
	if s.failures == 0 && !s.counted {
		result.Failed[0], s.counted = s.serial, true
	}
	m.streak.merge(result, streakLimit(now))
	if oldest := m.streak.Failed[outageJobs-1]; oldest != 0 && m.outage.since == 0 && m.jobs && settingsOf(m.settings).Grace() > 0 {
		m.outage.since, m.outage.serial, m.outage.nextProbe = now, min(oldest, m.serial+1), now+micros(minProbePause)
	}
}

func (m *machine) probing(now meta.Micros) bool {
	return m.outage.since != 0 && now < m.outage.since+micros(settingsOf(m.settings).Grace())
}

// startProbe reports whether a new lease is a probe, and sets the time of the next.
func (m *machine) startProbe(now meta.Micros) bool {
	if !m.probing(now) {
		return false
	}
	m.outage.nextProbe = now + min(max((now-m.outage.since)/4, micros(minProbePause)), micros(maxProbePause))
	return true
}

// forgives reports whether a failure costs no attempt. A first attempt that began before the outage counts, because
// the acknowledgements that disprove the outage may still be on their way.
func (m *machine) forgives(now meta.Micros, s *slot) bool {
	return m.probing(now) && (s.probe || s.failures > 0 || m.settings.MaxAttempts == 1)
}

// unpark makes the next parked record available, or all of them if the probing is over.
func (m *machine) unpark(now meta.Micros) {
	for o := &m.outage; len(o.parked) > 0 && (len(m.ready) == 0 || !m.probing(now)); o.parked = o.parked[1:] {
		if s := m.slots[o.parked[0]]; s != nil && s.state == parked && s.failures < m.settings.MaxAttempts {
			s.state, m.ready = available, insert(m.ready, s.offset)
		} else if s != nil && s.state == parked {
			m.place(now, s)
		}
	}
}
