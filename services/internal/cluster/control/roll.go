package control

import (
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
)

// roll is the roll call: which brokers are registered, and since when the others are
// not. It knows only what it was told; the time comes with every call.
type roll struct {
	patience time.Duration // see Options
	ranking  Ranking

	now   time.Time           // of the last call
	here  []catalog.BrokerRow // registered then
	known map[meta.BrokerID]standing
	hold  time.Time // until then a missing one is not taken for lost
}

// standing is how a broker stands.
type standing struct {
	row     catalog.BrokerRow // its last registration; zero when none was ever seen
	missing bool
	since   time.Time // when it went missing, came, or began or ceased to drain

	fitness fitness.Standing // As of its last registration.
}

// newRoll expects the brokers that hold something.
func newRoll(patience time.Duration, holders []meta.BrokerID) *roll {
	r := &roll{patience: patience, known: make(map[meta.BrokerID]standing)}
	for _, id := range holders {
		r.known[id] = standing{}
	}
	return r
}

// call takes in who is registered now. It returns the brokers whose standing
// changed; a new boot of the same directory changes nothing.
func (r *roll) call(now time.Time, here []catalog.BrokerRow) (changed []meta.BrokerID) {
	r.now, r.here = now, here
	present := make(map[meta.BrokerID]bool, len(here))
	for _, b := range here {
		present[b.ID] = true
		was := r.known[b.ID]
		is := standing{row: b, since: was.since, fitness: r.ranking.Of(b)}
		if was.missing || was.row.Storage != b.Storage || was.row.Draining != b.Draining {
			is.since = now
			changed = append(changed, b.ID)
		} else if was.fitness.State != is.fitness.State {
			changed = append(changed, b.ID)
		}
		r.known[b.ID] = is
	}
	left, recent := false, 0
	for id, s := range r.known {
		if present[id] {
			continue
		}
		if !s.missing {
			left, s.missing, s.since = true, true, now
			r.known[id] = s
			changed = append(changed, id)
		}
		if now.Sub(s.since) <= r.patience {
			recent++
		}
	}
	// Half of the cluster at one moment: more likely the catalog has dropped leases
	// that were kept alive, and all come back. What really lost its quorum gains
	// nothing by haste.
	if left && recent > 1 && recent >= len(here) {
		r.hold = now.Add(r.patience)
	}
	slices.Sort(changed)
	return changed
}

// held reports whether a missing broker is still waited for.
func (r *roll) held(id meta.BrokerID) bool { return r.known[id].missing && r.now.Before(r.hold) }

// successor says whether a shard needs another leader, and who that can be. A leader
// that is back under the same storage id keeps its shards: it asks for their next
// epochs itself, each at the shard's first use.
func (r *roll) successor(row catalog.ShardRow) (to catalog.BrokerRow, needed, ok bool) {
	leader := row.Leader.Broker
	s := r.known[leader]
	holds := !s.missing && s.row.Storage == row.Leader.Storage
	switch {
	case row.State != catalog.ShardServed:
		return to, false, false
	case r.held(leader):
		return to, true, false
	case holds && !s.row.Draining && !s.fitness.Demoted():
		return to, false, false
	}
	to, ok = r.ranking.Successor(row, r.here, leader)
	if ok && holds {
		return to, true, s.givesWayTo(r.known[to.ID]) && !r.ranking.Verdict().SplitsOff(row.Members)
	}
	if !ok && !s.row.Draining && !holds {
		to, ok = r.ranking.Successor(row, undrained(r.here), leader) // Fall back to any registered broker that is not draining.
		to = r.known[to.ID].row
	}
	return to, true, ok
}

// givesWayTo reports whether a leader that runs should be replaced by another member.
func (s standing) givesWayTo(other standing) bool {
	if s.row.Draining && !other.fitness.Impaired() {
		return true
	}
	return other.fitness.State.Rank() < s.fitness.State.Rank()
}

func undrained(brokers []catalog.BrokerRow) []catalog.BrokerRow {
	brokers = slices.Clone(brokers)
	for i := range brokers {
		brokers[i].Draining = false
	}
	return brokers
}
