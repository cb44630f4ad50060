package group

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	joined, left, expired prometheus.Counter
	refused, failures     prometheus.Counter
	limited               prometheus.Counter
	all                   []prometheus.Collector
}

func newMetrics(c *Coordinator) metrics {
	changes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_group_member_changes_total", Help: "Members that joined a consumer group, left it or expired. Each change may move shards.",
	}, []string{"change"})
	m := metrics{
		joined: changes.WithLabelValues("joined"), left: changes.WithLabelValues("left"), expired: changes.WithLabelValues("expired"),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_group_commits_refused_total", Help: "Commits that were refused because the member no longer owned the shard.",
		}),
		limited: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_group_limited_heartbeats_total", Help: "Times that a heartbeat found streams or shards that stay unread, because the member's group has reached a limit.",
		}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_group_log_failures_total", Help: "Failures to read or write the internal stream that holds the consumer groups.",
		}),
	}
	members := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_group_members", Help: "Members of the consumer groups that this broker coordinates.",
	}, func() (n float64) {
		for i := range c.partitions {
			n += float64(c.partitions[i].members.Load())
		}
		return n
	})
	m.all = []prometheus.Collector{changes, m.refused, m.limited, m.failures, members}
	return m
}

// Metrics returns the coordinator's metrics, for the caller to register.
func (c *Coordinator) Metrics() []prometheus.Collector { return c.metrics.all }
