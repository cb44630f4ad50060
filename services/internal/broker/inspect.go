package broker

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/wal"
)

// The tests of the broker's components live in other packages, and inspect a broker with these methods.

// Log returns the broker's log.
func (b *Broker) Log() *wal.Log { return b.log }

// Metrics returns the registry of the broker's metrics.
func (b *Broker) Metrics() prometheus.Registerer { return b.events.metrics }

// Checkpoint writes a checkpoint now.
func (b *Broker) Checkpoint(ctx context.Context) error {
	return b.log.Checkpoint(ctx, upkeepHost{b}.Capture)
}

// Number returns a shard's number in the log, or 0 if the broker has no replica of it.
// A replica that is created again has a new number.
func (b *Broker) Number(id meta.ShardID) wal.ShardNumber {
	s := b.shards.find(id)
	if s == nil {
		return 0
	}
	return s.logNumber()
}

func (s *shard) logNumber() wal.ShardNumber {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.number
}

// ReplicaView returns the state of a shard's replica here without any request to the bucket.
func (b *Broker) ReplicaView(id meta.ShardID) (_ replica.View, held bool) {
	s := b.shards.find(id)
	if s == nil {
		return replica.View{}, false
	}
	return s.view(), true
}
