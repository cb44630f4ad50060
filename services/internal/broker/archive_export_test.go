package broker

import "github.com/prometheus/client_golang/prometheus"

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
