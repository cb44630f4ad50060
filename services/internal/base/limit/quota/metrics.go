package quota

import "github.com/prometheus/client_golang/prometheus"

// descriptions are the metrics of a registry. Only namespaces with a quota appear in them, so an
// operator bounds the number of series.
type descriptions struct{ limit, used, usage, throttled, errors *prometheus.Desc }

func describe() descriptions {
	labels := []string{"namespace", "quota"}
	return descriptions{
		limit:     prometheus.NewDesc("varve_quota_limit", "Limit of a namespace; per second for rates.", labels, nil),
		used:      prometheus.NewDesc("varve_quota_used", "Current use of a limit, in the unit of varve_quota_limit.", labels, nil),
		usage:     prometheus.NewDesc("varve_quota_usage_total", "Bytes, requests and stream creations of a namespace on this broker.", labels, nil),
		throttled: prometheus.NewDesc("varve_quota_throttled_total", "Requests that a quota delayed or refused.", []string{"namespace", "quota", "outcome"}, nil),
		errors:    prometheus.NewDesc("varve_quota_errors_total", "Failures to read the quotas or to measure a namespace.", nil, nil),
	}
}

// Describe implements prometheus.Collector.
func (r *Registry) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{r.metrics.limit, r.metrics.used, r.metrics.usage, r.metrics.throttled, r.metrics.errors} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (r *Registry) Collect(out chan<- prometheus.Metric) {
	out <- prometheus.MustNewConstMetric(r.metrics.errors, prometheus.CounterValue, float64(r.errors.Load()))
	for namespace, t := range *r.tenants.Load() {
		t.refresh()
		for i, u := range t.Usage() {
			resource := Resource(i)
			send := func(d *prometheus.Desc, kind prometheus.ValueType, value float64, more ...string) {
				out <- prometheus.MustNewConstMetric(d, kind, value, append([]string{namespace, resource.String()}, more...)...)
			}
			if resource.isRate() {
				send(r.metrics.usage, prometheus.CounterValue, float64(u.Total))
			}
			if limit := t.Limit(resource); limit > 0 {
				send(r.metrics.limit, prometheus.GaugeValue, float64(limit))
				send(r.metrics.used, prometheus.GaugeValue, u.Current)
				send(r.metrics.throttled, prometheus.CounterValue, float64(u.Delayed), "delayed")
				send(r.metrics.throttled, prometheus.CounterValue, float64(u.Refused), "refused")
			}
		}
	}
}
