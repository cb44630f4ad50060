package queue

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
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
