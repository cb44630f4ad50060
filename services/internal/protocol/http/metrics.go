package http

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	seconds  [numOperations]prometheus.Observer
	failures *prometheus.CounterVec
	retries  prometheus.Counter
	readers  prometheus.Gauge
	reads    struct{ shared, own prometheus.Counter }
}

func newMetrics(registry prometheus.Registerer) metrics {
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "varve_http_request_seconds", Help: "Duration of requests to streams over plain HTTP.", Buckets: prometheus.ExponentialBuckets(100e-6, 4, 10),
	}, []string{"operation"})
	reads := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "varve_http_chunks_total", Help: "Runs of records that were read and encoded, for one HTTP reader or for all readers at a tail.",
	}, []string{"kind"})
	m := metrics{
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_http_request_failures_total", Help: "Requests to streams over plain HTTP that ended in an error.",
		}, []string{"operation", "status"}),
		retries: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_http_retries_total", Help: "Operations that the broker repeated for an HTTP client because a leader or the catalog was not available.",
		}),
		readers: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "varve_http_live_readers", Help: "SSE and long-poll requests that have reached the tail of a stream.",
		}),
	}
	for op := range numOperations {
		m.seconds[op] = seconds.WithLabelValues(op.String())
	}
	m.reads.shared, m.reads.own = reads.WithLabelValues("shared"), reads.WithLabelValues("own")
	if registry != nil {
		registry.MustRegister(seconds, reads, m.failures, m.retries, m.readers)
	}
	return m
}

func (m *metrics) failed(op operation, status int) {
	m.failures.WithLabelValues(op.String(), strconv.Itoa(status)).Inc()
}
