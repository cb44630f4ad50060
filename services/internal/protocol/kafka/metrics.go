package kafka

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	requests *prometheus.HistogramVec
	failures *prometheus.CounterVec
	closed   *prometheus.CounterVec
}

func newMetrics(s *Server) metrics {
	m := metrics{
		requests: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "varve_kafka_request_seconds", Help: "Time from the arrival of a Kafka request to its response.", Buckets: prometheus.ExponentialBuckets(100e-6, 4, 10),
		}, []string{"api"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_kafka_request_failures_total", Help: "Kafka requests of which a part failed, by the first error code.",
		}, []string{"api", "code"}),
		closed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_kafka_connections_closed_total", Help: "Kafka connections that the broker closed, by reason.",
		}, []string{"reason"}),
	}
	if s.opts.Registry != nil {
		s.opts.Registry.MustRegister(m.requests, m.failures, m.closed,
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "varve_kafka_connections", Help: "Open Kafka connections."}, func() float64 {
				s.mu.Lock()
				defer s.mu.Unlock()
				return float64(len(s.conns))
			}),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "varve_kafka_memory_bytes", Help: "Memory that Kafka requests and responses in flight hold."}, func() float64 {
				return float64(s.memory.Load())
			}))
	}
	return m
}
