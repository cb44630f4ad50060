package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// GroupLags calls visit with the lag of each group in each shard that this broker leads. It does
// not count as a use of the shards. No lock is held during the call.
func (b *Broker) GroupLags(visit func(id meta.ShardID, p *replica.Position, lag uint64)) {
	for _, s := range b.shards.led() {
		positions, seen := s.knownPositions()
		gap := s.archive.TrailingGap()
		for _, p := range positions {
			visit(s.id, &p, p.Unfinished(seen.Start, seen.Visible())-p.Unfinished(max(seen.Start, gap.First), min(seen.Visible(), gap.Next)))
		}
	}
}

func (s *shard) knownPositions() ([]replica.Position, Ends) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone != nil {
		return nil, s.ends()
	}
	return s.durable.Positions(""), s.ends()
}

// led lists the shards of users' streams that this broker serves as their leader.
func (t *shardTable) led() (list []*shard) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for name, held := range t.names {
		for _, s := range held.shards {
			if s.serving.Load() && !name.Internal() {
				list = append(list, s)
			}
		}
	}
	return list
}
