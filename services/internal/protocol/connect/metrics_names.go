package connect

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/varve-io/varve/services/internal/security/access"
)

// AdminMetrics serves /metrics on a port that needs no token. Where tokens are required, a caller without one gets
// pseudonyms in place of names. It still gets every series, so that alerts fire.
func AdminMetrics(authority *access.Authority, metrics prometheus.Gatherer) http.Handler {
	named := promhttp.HandlerFor(metrics, promhttp.HandlerOpts{})
	if !authority.Required() {
		return named
	}
	guarded := RequireAudited(authority, access.Monitor, named)
	// The text of an error would quote labels.
	anonymous := promhttp.HandlerFor(withPseudonyms{metrics, authority}, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if principalIn(r.Header).Token() == "" {
			anonymous.ServeHTTP(w, r)
			return
		}
		guarded.ServeHTTP(w, r)
	})
}

// holdsName reports whether the values of a label are names that users have chosen.
func holdsName(label *dto.LabelPair) bool {
	switch label.GetName() {
	case "namespace", "stream", "topic", "feed", "group", "queue":
		return label.GetValue() != ""
	}
	return false
}

type withPseudonyms struct {
	metrics   prometheus.Gatherer
	authority *access.Authority
}

// Gather implements [prometheus.Gatherer].
func (g withPseudonyms) Gather() ([]*dto.MetricFamily, error) {
	families, err := g.metrics.Gather()
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			g.hideNames(metric)
		}
	}
	return families, err
}

func (g withPseudonyms) hideNames(metric *dto.Metric) {
	if !slices.ContainsFunc(metric.GetLabel(), holdsName) {
		return
	}
	metric.Label = slices.Clone(metric.GetLabel()) // The collector keeps the original.
	for i, label := range metric.GetLabel() {
		if holdsName(label) {
			metric.Label[i] = &dto.LabelPair{Name: label.Name, Value: new(g.authority.Pseudonym(label.GetValue()))}
		}
	}
}
