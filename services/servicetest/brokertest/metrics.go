package brokertest

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/services/internal/broker"
)

// MetricSum adds up all series of a broker's counter or gauge.
func MetricSum(b *broker.Broker, name string) (sum float64) {
	families, _ := b.Metrics().(prometheus.Gatherer).Gather() // It returns what it could gather.
	for _, family := range families {
		if family.GetName() == name {
			for _, m := range family.GetMetric() {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}
