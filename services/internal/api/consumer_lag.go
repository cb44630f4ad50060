package api

import (
	"cmp"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/group"
)

// maxLagSeries is the number of groups whose lag one broker exports by name.
const maxLagSeries = 1000

// lagMetric exports the lag of each group in the shards that this broker leads. It does not depend
// on the group's members, so it keeps growing when they have all stopped.
type lagMetric struct {
	broker *broker.Broker
	desc   *prometheus.Desc
}

func newLagMetric(b *broker.Broker) lagMetric {
	return lagMetric{b, prometheus.NewDesc("varve_group_lag_records",
		"Records that a consumer group or queue has yet to process, in the shards that this broker leads. Groups beyond the 1,000 with the most lag are added up under empty labels.",
		[]string{"namespace", "group"}, nil)}
}

// Describe implements [prometheus.Collector].
func (m lagMetric) Describe(out chan<- *prometheus.Desc) { out <- m.desc }

// Collect implements [prometheus.Collector].
func (m lagMetric) Collect(out chan<- prometheus.Metric) {
	lags := map[group.Name]uint64{}
	m.broker.GroupLags(func(stream meta.StreamName, name string, lag uint64) {
		lags[group.Name{Namespace: stream.Namespace, Group: name}] += lag
	})
	names := slices.SortedFunc(maps.Keys(lags), func(a, b group.Name) int { return cmp.Or(cmp.Compare(lags[b], lags[a]), a.Compare(b)) })
	if len(names) > maxLagSeries {
		for _, name := range names[maxLagSeries:] {
			lags[group.Name{}] += lags[name]
		}
		names = append(names[:maxLagSeries], group.Name{})
	}
	for _, name := range names {
		out <- prometheus.MustNewConstMetric(m.desc, prometheus.GaugeValue, float64(lags[name]), name.Namespace, name.Group)
	}
}
