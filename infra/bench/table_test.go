package main

import (
	"context"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/bench/pairs"
)

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		target    target
		low, high float64
		want      verdict
	}{
		{atLeast(0.8), 0.9, 1.1, met},
		{atLeast(0.8), 0.8, 1.1, met},
		{atLeast(0.8), 0.79, 1.1, inconclusive},
		{atLeast(0.8), 0.5, 0.8, inconclusive},
		{atLeast(0.8), 0.5, 0.79, missed},
		{below(2), 1, 1.99, met},
		{below(2), 1, 2, inconclusive},
		{below(2), 1.99, 3, inconclusive},
		{below(2), 2, 3, missed},
	} {
		if got := c.target.judge(pairs.Interval{Low: c.low, High: c.high}); got != c.want {
			t.Errorf("%v to %v against the target %s is %s, want %s", c.low, c.high, c.target, got, c.want)
		}
	}
}

func TestFromOutputToTable(t *testing.T) {
	const (
		withRatios = "    x_test.go:1: ratios of figure: 1 2 4\nBenchmarkX-2 \t 1 \t 2.000 figure\n"
		oneRatio   = "    x_test.go:1: ratios of figure: 2\nBenchmarkX-2 \t 1 \t 2.000 figure\n"
		figureOnly = "    x_test.go:1: pair 1: 3 figure\nBenchmarkX-2 \t 1 \t 2064 figure \t 0.5 idle\nPASS\n"
	)
	for _, c := range []struct {
		name   string
		row    row
		output string
		want   string // The cells after the description, or "" if the row fails.
		passed bool
	}{
		{"ok", row{target: atLeast(0.3)}, withRatios, "2.00 | 0.357 to 11.2 | ≥ 0.3 | ok", true},
		{"inconclusive", row{target: below(3)}, withRatios, "2.00 | 0.357 to 11.2 | < 3 | inconclusive", true},
		{"missed", row{target: atLeast(12)}, withRatios, "2.00 | 0.357 to 11.2 | ≥ 12 | missed", false},
		{"one pair", row{target: atLeast(12)}, oneRatio, "2.00 |  | ≥ 12 | inconclusive", true},
		{"target without ratios", row{target: atLeast(1)}, figureOnly, "", false},
		{"single figure", row{single: true, target: atLeast(1)}, figureOnly, "2064 |  | ≥ 1 | ok", true},
		{"second metric", row{single: true, metric: "idle", target: below(1)}, figureOnly, "0.500 |  | < 1 | ok", true},
		{"absent metric", row{single: true, metric: "absent"}, figureOnly, "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.row.name, c.row.about = "x", "what"
			var out, failures strings.Builder
			measure := func(_ context.Context, r row) (result, error) { return readResult(r, c.output) }
			// The row runs twice, because a failure or a miss must not stop later rows.
			if passed := printTable(t.Context(), &out, &failures, []row{c.row, c.row}, measure); passed != c.passed {
				t.Errorf("passed = %v, want %v", passed, c.passed)
			}
			want, wantFailures := tableHead, 2
			if c.want != "" {
				want += strings.Repeat("| `x` | what | "+c.want+" |\n", 2)
				wantFailures = 0
			}
			if out.String() != want {
				t.Errorf("table:\n%swant:\n%s", &out, want)
			}
			if got := strings.Count(failures.String(), "bench: x: "); got != wantFailures {
				t.Errorf("failures = %q, want %d", &failures, wantFailures)
			}
		})
	}
}
