package broker

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// ArchiveState describes a shard that has unarchived records or a problem with its archive.
type ArchiveState struct {
	Shard meta.ShardID
	// Lag is the age of the oldest record that is not archived, or 0 if there is none.
	Lag time.Duration
	// Err is not nil while the shard cannot be archived or has lost objects. It gives
	// the reason and says what to do.
	Err error
}

// ArchiveStates lists, in order, the shards led by this broker that have unarchived records
// or a problem with their archive. Its cost is proportional to the number of active shards.
func (b *Broker) ArchiveStates() []ArchiveState {
	b.busy.mu.Lock()
	shards := slices.Clone(b.busy.dirty)
	b.busy.mu.Unlock()
	slices.SortFunc(shards, func(x, y *shard) int { return x.id.Compare(y.id) })
	var states []ArchiveState
	for _, s := range slices.Compact(shards) {
		if st := s.archiveState(); st.Lag > 0 || st.Err != nil {
			states = append(states, st)
		}
	}
	return states
}

func (s *shard) archiveState() ArchiveState {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := ArchiveState{Shard: s.id}
	if s.gone != nil || s.followed() {
		return st
	}
	if s.tier.dirty != 0 {
		st.Lag = s.tier.dirty.age(s.b.moment())
	}
	if s.tier.failures > 0 {
		st.Err = fmt.Errorf("archiving failed %d times in a row: see the broker's log", s.tier.failures)
	}
	return st
}

// ExpirySuspended returns the reason why this broker expires no records by age, or nil
// if it does.
func (b *Broker) ExpirySuspended() error {
	if b.steady.now() {
		return nil
	}
	return errors.New("expiry by age is suspended because the clock jumped")
}
