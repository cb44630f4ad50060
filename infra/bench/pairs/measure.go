package pairs

import (
	"cmp"
	"flag"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// Figure is the name of a benchmark's main metric.
const Figure = "figure"

var requested = flag.Uint("pairs", 0, "the number of pairs in a comparison; more give a narrower interval (default: each benchmark's own)")

// Count returns the value of the flag -pairs, or the benchmark's own number if the flag is not set.
func Count(own int) int { return cmp.Or(int(*requested), own) }

// Measure measures both sides [Count](own) times, and returns the subject's value divided by the baseline's for each pair.
// The subject begins the first pair, and the order is swapped after each. With an even number of pairs, an
// advantage of going first therefore cancels out.
func Measure(tb testing.TB, own int, subject, baseline func() float64) []float64 {
	tb.Helper()
	sides := [2]func() float64{subject, baseline}
	ratios := make([]float64, Count(own))
	for pair := range ratios {
		var values [2]float64
		for _, side := range [2]int{pair % 2, 1 - pair%2} {
			runtime.GC() // One side must not pay for the garbage of the other.
			values[side] = sides[side]()
		}
		ratios[pair] = values[0] / values[1]
		tb.Logf("pair %d: %.4g against %.4g: %.3f", pair+1, values[0], values[1], ratios[pair])
	}
	return ratios
}

// Report logs ratios for [Parse], and reports their geometric mean as a metric of the benchmark.
func Report(b *testing.B, metric string, ratios []float64) {
	b.Helper()
	interval, err := Estimate(ratios)
	if err != nil {
		b.Fatalf("%s: %v", metric, err)
	}
	b.Log(format(metric, ratios))
	b.ReportMetric(0, "ns/op") // This leaves the time of the whole benchmark out.
	b.ReportMetric(interval.Mean, metric)
}

func label(metric string) string { return "ratios of " + metric + ":" }

func format(metric string, ratios []float64) string {
	var line strings.Builder
	line.WriteString(label(metric))
	for _, ratio := range ratios {
		fmt.Fprintf(&line, " %.6g", ratio)
	}
	return line.String()
}

// Parse returns the ratios of a metric from the output of `go test -v`, or none if the benchmark reported none.
func Parse(output, metric string) ([]float64, error) {
	var ratios []float64
	for line := range strings.Lines(output) {
		_, list, _ := strings.Cut(line, label(metric))
		for field := range strings.FieldsSeq(list) {
			ratio, err := strconv.ParseFloat(field, 64)
			if err != nil {
				return nil, fmt.Errorf("reading the ratios of %s: %w", metric, err)
			}
			ratios = append(ratios, ratio)
		}
	}
	return ratios, nil
}
