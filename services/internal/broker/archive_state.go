package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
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
// or a problem with their archive, and every shard that it has found to have lost objects.
// Its cost is proportional to the number of active shards.
func (b *Broker) ArchiveStates() []ArchiveState {
	b.busy.mu.Lock()
	shards := slices.Clone(b.busy.dirty)
	b.busy.mu.Unlock()
	slices.SortFunc(shards, func(x, y *shard) int { return x.id.Compare(y.id) })
	lost := b.losses.errors()
	var states []ArchiveState
	for _, s := range slices.Compact(shards) {
		st := s.archiveState()
		st.Err = cmp.Or(lost[s.id], st.Err)
		if delete(lost, s.id); st.Lag > 0 || st.Err != nil {
			states = append(states, st)
		}
	}
	for id, err := range lost {
		states = append(states, ArchiveState{Shard: id, Err: err})
	}
	slices.SortFunc(states, func(x, y ArchiveState) int { return x.Shard.Compare(y.Shard) })
	return states
}

func (s *shard) archiveState() ArchiveState {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := ArchiveState{Shard: s.id}
	if s.gone != nil || s.followed() {
		return st
	}
	if v := s.durable.View(); !owes(&v) {
		return st
	}
	oldest := s.tier.dirty
	if r := s.tier.round; r != nil {
		oldest = cmp.Or(r.oldest, oldest)
		if r.err != nil {
			st.Err = fmt.Errorf("cannot be archived: %w; its records stay in the log, and archiving resumes by itself once the cause is removed", r.err)
		}
	}
	if oldest != 0 {
		st.Lag = oldest.age(s.b.moment())
	}
	return st
}

// oldestUnarchived reads from the log when the oldest unarchived record was appended, which
// may have been before this broker started. It returns 0 if that is not known.
func (s *shard) oldestUnarchived(ctx context.Context) moment {
	s.mu.Lock()
	v := s.durable.View()
	s.mu.Unlock()
	for e, err := range s.entries(ctx, v.Droppable, v.Commit+1) {
		if err == nil && e.Kind == entry.Batch {
			return s.b.momentOf(e.Time)
		}
	}
	return 0
}

// momentOf converts an append time to a moment that is not in the future, or 0 for no time.
func (b *Broker) momentOf(t meta.Micros) moment {
	if t == 0 {
		return 0
	}
	age := b.opts.Now().Sub(time.UnixMicro(int64(t)))
	return cmp.Or(b.moment()-moment(max(age, 0)), 1)
}
