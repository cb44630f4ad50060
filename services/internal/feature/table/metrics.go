package table

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	operations                [Add + 1]struct{ succeeded, refused prometheus.Counter }
	expired, ignored, retries prometheus.Counter
	conflicts, failures       prometheus.Counter
	resets                    prometheus.Counter
	keys                      prometheus.Gauge
	builds                    prometheus.Histogram

	all []prometheus.Collector
}

func (m *metrics) init(s *Service) {
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		m.all = append(m.all, c)
		return c
	}
	m.expired = counter("varve_table_expired_keys_total", "Keys that were deleted because their TTL had passed.")
	m.ignored = counter("varve_table_ignored_records_total", "Records that an index skipped because their key is empty, too long or in the wrong shard.")
	m.retries = counter("varve_table_repeated_writes_total", "Repeated writes that got their first answer.")
	m.conflicts = counter("varve_table_conflicts_total", "Batches of writes that were decided again because a plain append came first.")
	m.failures = counter("varve_table_write_failures_total", "Batches of writes or of expired keys that could not be stored.")
	m.resets = counter("varve_table_watch_resets_total", "Watches that had missed changes and were given the current values again.")
	m.keys = prometheus.NewGauge(prometheus.GaugeOpts{Name: "varve_table_keys", Help: "Keys in the table indexes of this broker."})
	m.builds = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "varve_table_index_build_seconds", Help: "Time to build the index of a table's shard from its log.", Buckets: prometheus.ExponentialBuckets(1e-3, 4, 9),
	})
	operations := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_table_operations_total", Help: "Operations on keys, by operation (get, put, delete or add) and result (ok or refused).",
	}, []string{"operation", "result"})
	for kind, name := range map[Kind]string{Get: "get", Put: "put", Delete: "delete", Add: "add"} {
		m.operations[kind].succeeded = operations.WithLabelValues(name, "ok")
		m.operations[kind].refused = operations.WithLabelValues(name, "refused")
	}
	m.all = append(m.all, m.keys, m.builds, operations, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_table_index_bytes", Help: "Memory that the keys in the table indexes of this broker count for.",
	}, func() float64 { return float64(s.bytes.Load()) }))
}

func (m *metrics) count(ops []Op, results []Result) {
	for i := range ops {
		switch kind := ops[i].Kind; {
		case kind < Get || kind > Add:
		case results[i].Err == nil:
			m.operations[kind].succeeded.Inc()
		default:
			m.operations[kind].refused.Inc()
		}
	}
}

// Collectors returns the service's metrics.
func (s *Service) Collectors() []prometheus.Collector { return s.metrics.all }
