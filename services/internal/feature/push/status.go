package push

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// A push is failing if it has jobs, and its calls have only failed for failingAfter. Without calls, that lasts for failingFor.
const failingAfter, failingFor = time.Minute, 15 * time.Minute

// Results are the newest results of a push's calls.
type Results struct {
	Error             string
	Failed, Succeeded meta.Micros
}

// Merge adds the results of another broker.
func (r *Results) Merge(o Results) {
	if o.Failed > r.Failed {
		r.Error, r.Failed = o.Error, o.Failed
	}
	r.Succeeded = max(r.Succeeded, o.Succeeded)
}

// Results returns what this broker remembers of a push.
func (s *Service) Results(q queue.Ref) Results {
	q.Shards = 0
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.active[q]; a != nil {
		return a.Results
	}
	r, _ := s.idle.Get(q)
	return r
}

// note records a failure, or a success if the reason is empty.
func (s *Service) note(q queue.Ref, a *activity, reason string) {
	now, warn := time.Now(), false
	s.mu.Lock()
	if reason == "" {
		a.Succeeded, a.failingSince = meta.MicrosOf(now), time.Time{}
	} else {
		a.Error, a.Failed = reason, meta.MicrosOf(now)
		if a.failingSince.IsZero() {
			a.failingSince = now
		}
		if warn = now.Sub(a.failingSince) >= failingAfter && now.Sub(a.warned) >= failingFor; warn {
			a.warned = now
		}
	}
	s.mu.Unlock()
	if warn {
		s.opts.Logger.Warn("all calls of a push fail", "stream", q.Stream.String(), "group", q.Group, "error", reason)
	}
}

// Failing returns the pushes that are failing on this broker.
func (s *Service) Failing() (list []queue.Ref) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, a := range s.active {
		if last := a.Failed.Time(); !a.failingSince.IsZero() && last.Sub(a.failingSince) >= failingAfter && time.Since(last) < failingFor {
			list = append(list, q)
		}
	}
	return list
}

type metrics struct {
	calls           *prometheus.CounterVec
	byAction        map[queue.Action]prometheus.Counter
	seconds         prometheus.Histogram
	failures        prometheus.Counter
	failing, places *prometheus.Desc
}

func newMetrics() metrics {
	calls := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "varve_push_calls_total", Help: "Calls of pushes, by outcome: done, failed, postponed or interrupted."}, []string{"outcome"})
	return metrics{
		calls: calls,
		byAction: map[queue.Action]prometheus.Counter{
			queue.Ack: calls.WithLabelValues("done"), queue.Nack: calls.WithLabelValues("failed"),
			queue.Reject: calls.WithLabelValues("failed"), queue.Postpone: calls.WithLabelValues("postponed"), queue.Release: calls.WithLabelValues("interrupted"),
		},
		seconds:  prometheus.NewHistogram(prometheus.HistogramOpts{Name: "varve_push_call_seconds", Help: "The duration of calls of pushes.", Buckets: prometheus.ExponentialBuckets(0.001, 4, 11)}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_push_queue_failures_total", Help: "Failed attempts of pushes to lease or settle jobs."}),
		failing:  prometheus.NewDesc("varve_push_failing_queues", "Pushes whose calls from this broker have all failed for a minute.", nil, nil),
		places:   prometheus.NewDesc("varve_push_used_ratio", "The used part of this broker's places for the jobs of pushes.", nil, nil),
	}
}

// Describe implements prometheus.Collector.
func (s *Service) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(s, ch) }

// Collect implements prometheus.Collector.
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	m := &s.metrics
	for _, c := range []prometheus.Collector{m.calls, m.seconds, m.failures} {
		c.Collect(ch)
	}
	s.mu.Lock()
	used := float64(s.places) / float64(s.opts.Places)
	s.mu.Unlock()
	ch <- prometheus.MustNewConstMetric(m.places, prometheus.GaugeValue, used)
	ch <- prometheus.MustNewConstMetric(m.failing, prometheus.GaugeValue, float64(len(s.Failing())))
}
