package job

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	lastSuccess, failures, backlog, stalled *prometheus.Desc
}

func newMetrics() metrics {
	labels := []string{"name"} // Prometheus reserves the label "job" for the scraped target.
	return metrics{
		lastSuccess: prometheus.NewDesc("varve_job_last_success_timestamp_seconds", "When a background job last succeeded, or 0.", labels, nil),
		failures:    prometheus.NewDesc("varve_job_failures_total", "Attempts of a background job that failed.", labels, nil),
		backlog:     prometheus.NewDesc("varve_job_backlog", "Items that a background job has not finished.", labels, nil),
		stalled:     prometheus.NewDesc("varve_job_stalled", "1 while a background job has had work and no success for too long.", labels, nil),
	}
}

// Describe implements prometheus.Collector.
func (r *Registry) Describe(out chan<- *prometheus.Desc) {
	out <- r.metrics.lastSuccess
	out <- r.metrics.failures
	out <- r.metrics.backlog
	out <- r.metrics.stalled
}

// Collect implements prometheus.Collector.
func (r *Registry) Collect(out chan<- prometheus.Metric) {
	for _, s := range r.Statuses() {
		var lastSuccess, stalled float64
		if !s.LastSuccess.IsZero() {
			lastSuccess = float64(s.LastSuccess.UnixMilli()) / 1000
		}
		if s.Stalled {
			stalled = 1
		}
		name := string(s.Name)
		out <- prometheus.MustNewConstMetric(r.metrics.lastSuccess, prometheus.GaugeValue, lastSuccess, name)
		out <- prometheus.MustNewConstMetric(r.metrics.failures, prometheus.CounterValue, float64(s.Failures), name)
		out <- prometheus.MustNewConstMetric(r.metrics.backlog, prometheus.GaugeValue, float64(s.Backlog), name)
		out <- prometheus.MustNewConstMetric(r.metrics.stalled, prometheus.GaugeValue, stalled, name)
	}
}
