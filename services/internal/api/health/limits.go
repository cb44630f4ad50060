package health

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/services/internal/base/limit/fill"
	"github.com/varve-io/varve/services/internal/base/problem"
)

// A survey of the limits is used for a second for each shardsPerSecond open shards, up to [maxRest].
const shardsPerSecond = 5000

type limitSurvey struct {
	fill.Survey
	expires time.Time
}

// limits returns the fullest use of each limit on this broker. The caller must not change it.
func (m *Monitor) limits() *fill.Survey {
	if last := m.lastLimits.Load(); last != nil && time.Now().Before(last.expires) {
		return &last.Survey
	}
	b := m.opts.Broker
	s := &limitSurvey{expires: time.Now().Add(min(time.Duration(b.Condition().Shards/shardsPerSecond)*time.Second, maxRest))}
	b.SurveyLimits(&s.Survey)
	m.surveyCatalog(&s.Survey)
	if m.opts.Limits != nil {
		m.opts.Limits(&s.Survey)
	}
	m.lastLimits.Store(s)
	return &s.Survey
}

func (m *Monitor) surveyCatalog(s *fill.Survey) {
	if c, ok := m.opts.CatalogMember(); ok {
		fill.Add(s, fill.Catalog, "catalog", c.UsedBytes, c.Quota)
	}
}

func (m *Monitor) collectLimits(out chan<- prometheus.Metric) {
	desc := prometheus.NewDesc("varve_limit_used_ratio", "Use of a limit by the fullest object on this broker. At 1, new things are refused.", []string{"limit"}, nil)
	for l, u := range m.limits() {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, u.Ratio, fill.Limit(l).String())
	}
}

func nearLimits(s *fill.Survey) (list []problem.Problem) {
	for _, text := range s.Problems() {
		list = append(list, problem.New(problem.NearLimit, "%s", text))
	}
	return list
}
