package bench

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/infra/bench/pairs"
)

// report measures both sides of a row in pairs, and reports their ratios. Each side should take about a second.
func report(b *testing.B, subject, baseline func() float64) {
	b.Helper()
	pairs.Report(b, pairs.Figure, pairs.Measure(b, 16, subject, baseline))
}

// figure reports a single value, for a tool without an interval.
func figure(b *testing.B, v float64) {
	b.ReportMetric(0, "ns/op") // says nothing here
	b.ReportMetric(v, pairs.Figure)
}

func median[T float64 | time.Duration](list []T) T {
	slices.Sort(list)
	return list[len(list)/2]
}

// percentile sorts the list and returns what p percent of it do not exceed.
func percentile(list []time.Duration, p int) time.Duration {
	slices.Sort(list)
	return list[len(list)*p/100]
}
