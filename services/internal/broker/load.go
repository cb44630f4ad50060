package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

// Load returns what has recently been written to this broker. It visits no idle shard.
func (b *Broker) Load() load.Report {
	holds := func(id meta.ShardID) bool { return b.shards.find(id) != nil }
	return load.Report{Appended: b.traffic.appended.Load(), Shards: b.traffic.shards.Busiest(holds)}
}

// countWritten counts bytes that this replica writes to the log. s.mu is held.
func (s *shard) countWritten(bytes int) {
	s.newBytes += int32(bytes)
	if s.newBytes >= load.Quantum {
		s.b.traffic.shards.Add(s.id, int(s.newBytes))
		s.newBytes = 0
	}
}
