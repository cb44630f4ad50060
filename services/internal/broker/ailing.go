package broker

import (
	"errors"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// Ailing are the shards whose copies here do not count, and why: they stopped after
// something that must not happen, or may have lost entries.
func (b *Broker) Ailing() map[meta.ShardID]error {
	list := map[meta.ShardID]error{}
	for _, s := range b.shards.unsorted() {
		if why := s.ails(); why != nil {
			list[s.id] = why
		}
	}
	return list
}

func (s *shard) ails() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return nil
	}
	if s.awake != nil { // one that stopped stays so
		if st := s.awake.Status(); st.Role >= replica.Stopped {
			return errors.New("it stopped: " + strings.Join(st.Waiting, ", "))
		}
	}
	if s.corruption != nil {
		return fmt.Errorf("it may have lost entries: %w", s.corruptionError())
	}
	if s.durable.Stranger() {
		return errors.New("it may have lost entries")
	}
	return nil
}
