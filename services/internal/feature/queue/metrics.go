package queue

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	delivered, removed                   prometheus.Counter
	expired, failedStores, failedLetters prometheus.Counter
	outcomes, letters, failures, skipped *prometheus.CounterVec
	leased, atLimit                      *prometheus.Desc
}

func newMetrics() *metrics {
	vec := func(name, help, label string, values ...string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
		for _, value := range values {
			v.WithLabelValues(value)
		}
		return v
	}
	m := &metrics{
		delivered: prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_queue_deliveries_total", Help: "Records leased to workers, including repeated deliveries."}),
		removed:   prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_queue_removed_records_total", Help: "Records that were trimmed or compacted before a queue finished them."}),
		outcomes: vec("varve_queue_leases_total", "Requests on leases and expiries of leases, by outcome: ack, nack, extend, reject, release, postpone, expired or stale.",
			"outcome", "ack", "nack", "extend", "reject", "release", "postpone", "stale"),
		letters: vec("varve_queue_dead_letters_total", "Dead letters, by event: stored, redriven, discarded or erased.", "event", "stored", "redriven", "discarded", "erased"),
		skipped: vec("varve_queue_skipped_records_total", "Records that a queue has marked done without delivering them, by reason: filtered, purged or recovered.",
			"reason", skipFiltered, skipPurged, skipRecovered),
		failures: vec("varve_queue_failures_total", "Failed steps of queues, by step: store, dead_letter, scan or poll.", "step", "poll", "scan"),
		leased:   prometheus.NewDesc("varve_queue_leased_records", "Records that workers hold in the shards that this broker leads.", nil, nil),
		atLimit:  prometheus.NewDesc("varve_queue_shards_at_limit", "Shards of queues whose delivery waits at the limit of unfinished records.", nil, nil),
	}
	m.expired = m.outcomes.WithLabelValues("expired")
	m.failedStores, m.failedLetters = m.failures.WithLabelValues("store"), m.failures.WithLabelValues("dead_letter")
	return m
}

func (m *metrics) settled(a Action, applied, stale int) {
	names := [...]string{Ack: "ack", Nack: "nack", Extend: "extend", Reject: "reject", Release: "release", Postpone: "postpone"}
	m.outcomes.WithLabelValues(names[a]).Add(float64(applied))
	m.outcomes.WithLabelValues("stale").Add(float64(stale))
}

// Describe implements prometheus.Collector.
func (s *Service) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(s, ch) }

// Collect implements prometheus.Collector.
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	m := s.metrics
	for _, c := range []prometheus.Collector{m.delivered, m.removed, m.outcomes, m.letters, m.failures, m.skipped} {
		c.Collect(ch)
	}
	var leased, atLimit float64
	for _, l := range s.allLanes() {
		l.mu.Lock()
		leased += float64(l.machine.leases.count)
		if l.machine.full() {
			atLimit++
		}
		l.mu.Unlock()
	}
	ch <- prometheus.MustNewConstMetric(m.leased, prometheus.GaugeValue, leased)
	ch <- prometheus.MustNewConstMetric(m.atLimit, prometheus.GaugeValue, atLimit)
}
