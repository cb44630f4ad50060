package broker

import (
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
