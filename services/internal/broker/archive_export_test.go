package broker

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// ReplicaView returns the state of a shard's replica here without any request to the bucket.
func (b *Broker) ReplicaView(id meta.ShardID) (_ replica.View, held bool) {
	s := b.shards.find(id)
	if s == nil {
		return replica.View{}, false
	}
	return s.view(), true
}

// MetricSum adds up all series of a counter or gauge of a broker that has no registry of the caller's.
func (b *Broker) MetricSum(name string) (sum float64) {
	families, _ := b.events.metrics.(*prometheus.Registry).Gather()
	for _, family := range families {
		if family.GetName() == name {
			for _, m := range family.GetMetric() {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// ReserveAllBut reserves the log's space for commands, except for once to twice the given size.
func (b *Broker) ReserveAllBut(ctx context.Context, bytes int64) (release func()) {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	var held []func()
	for {
		r, err := b.log.ReserveCommand(ctx, bytes)
		if err != nil {
			break
		}
		held = append(held, r)
	}
	held[0]()
	return func() {
		for _, r := range held {
			r()
		}
	}
}
