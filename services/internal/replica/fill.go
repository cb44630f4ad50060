package replica

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
)

// Survey adds what the shard uses of the default limits, and of a limit on the number of producers.
//
// Relaxed producers make room for each other. Unless all are strict, only the part of the table that they leave free counts.
func (d *Durable) Survey(s *fill.Survey, id meta.ShardID, producers int, strict bool) {
	t := &d.state.table
	transactions, most := d.state.transactions.Space()
	fill.Add(s, fill.TransactionState, id, transactions, most)
	fill.Add(s, fill.Positions, id, len(t.positions), maxGroups)
	fill.Add(s, fill.GroupState, id, t.groupBytes+transactions, min(defaultGroups, max(groupReserve, defaultTableHard+groupReserve-d.producerBytes())))

	used, most := t.bytes-t.groupBytes, min(defaultTableSoft, defaultTableHard+groupReserve-t.groupBytes)
	if producers > 0 && len(t.clients)*most > used*producers {
		used, most = len(t.clients), producers
	}
	if !strict {
		used, most = used-(most-most/strictShare), most/strictShare
	}
	fill.Add(s, fill.Producers, id, used, most)
}
