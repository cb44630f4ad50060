package broker

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Locate returns the broker that leads the shard of a row, or that would lead it after a request,
// and the members that it has or would get. The leader is empty if no member runs. Locate does no
// I/O and opens no shard. The argument stream has the rows of all the stream's shards.
func (b *Broker) Locate(row catalog.ShardRow, stream []catalog.ShardRow) (leader meta.BrokerID, members []meta.Member) {
	switch t, to, formed := b.placer.place(row, stream...); t {
	case form:
		return to.ID, formed
	case follow:
		leader = row.Leader.Broker
	case keep, grant, succeed:
		leader = to.ID
	case noQuorum:
	}
	return leader, row.Members
}

// ReplicationFactor returns the number of replicas that a new shard gets now.
func (b *Broker) ReplicationFactor() int {
	return max(min(b.ConfiguredReplicas(), len(b.registry.All())), 1)
}
