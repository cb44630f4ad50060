package archive

import (
	"cmp"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
)

// State describes a shard that has unarchived records or a problem with its archive.
type State struct {
	Shard meta.ShardID
	// Lag is the age of the oldest record that is not archived, or 0 if there is none.
	Lag time.Duration
	// Err is not nil while the shard cannot be archived or has lost objects. It gives
	// the reason and says what to do.
	Err error
}

// States lists, in any order, the shards led by this broker that have unarchived records or a
// problem with their archive, and every shard that it has found to have lost objects.
// Its cost is proportional to the number of active shards.
func (a *Archiver) States() []State {
	trackers := a.work.all()
	seen := make(map[*Tracker]bool, len(trackers))
	lost := a.losses.errors()
	var states []State
	for _, t := range trackers {
		if seen[t] {
			continue
		}
		seen[t] = true
		st := t.state()
		st.Err = cmp.Or(lost[st.Shard], st.Err)
		if delete(lost, st.Shard); st.Lag > 0 || st.Err != nil {
			states = append(states, st)
		}
	}
	for id, err := range lost {
		states = append(states, State{Shard: id, Err: err})
	}
	return states
}

func (t *Tracker) state() State {
	state, s := State{Shard: t.shard.ID()}, t.snapshot()
	st := t.shard.Status()
	if st.Gone != nil || !unarchived(&st.View) || !s.has(flagServing) && st.Row.Members > 1 && t.shard.Replica().Following {
		return state
	}
	if err := s.round.err; err != nil {
		state.Err = fmt.Errorf("cannot be archived: %w; its records stay in the log, and archiving resumes by itself once the cause is removed", err)
	}
	if oldest := cmp.Or(s.round.oldest, s.dirty); oldest != 0 {
		state.Lag = oldest.age(t.a.clock.now())
	}
	return state
}
