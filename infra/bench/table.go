package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"strconv"

	"github.com/varve-io/varve/infra/bench/pairs"
)

// A result is what a row's benchmark measured.
type result struct {
	pairs.Interval
	pairs int // If it is 0, Mean is a single figure without an interval.
}

const tableHead = "| Row | What is measured | Figure | 95% interval | Target | Verdict |\n| --- | --- | --- | --- | --- | --- |\n"

// printTable measures rows, and prints each as soon as it has its result. It reports whether none failed or was missed.
func printTable(ctx context.Context, out, failures io.Writer, selected []row, measure func(context.Context, row) (result, error)) bool {
	_, _ = io.WriteString(out, tableHead)
	passed := true
	for _, r := range selected {
		got, err := measure(ctx, r)
		if ctx.Err() != nil {
			return false
		}
		if err != nil {
			_, _ = fmt.Fprintf(failures, "bench: %s: %v\n", r.name, err)
			passed = false
			continue
		}
		interval := ""
		if got.pairs > 1 {
			interval = round(got.Low) + " to " + round(got.High)
		}
		v := r.target.judge(got.Interval)
		if v == missed {
			passed = false
		}
		_, _ = fmt.Fprintf(out, "| `%s` | %s | %s | %s | %s | %s |\n", r.name, r.about, round(got.Mean), interval, r.target, v)
	}
	return passed
}

// round keeps three significant digits, and all digits before the point.
func round(value float64) string {
	if math.Abs(value) >= 99.95 {
		return strconv.FormatFloat(value, 'f', 0, 64)
	}
	return fmt.Sprintf("%#.3g", value)
}

// printList describes all rows.
func printList(out io.Writer) {
	_, _ = fmt.Fprintln(out, "Rows of `make bench`:")
	for _, r := range targetRows {
		_, _ = fmt.Fprintf(out, "  %-22s %s (target %s)\n", r.name, r.about, r.target)
	}
	_, _ = fmt.Fprintln(out, "\nRows of many streams, which run only by name, or all as `streams`:")
	for _, r := range streamRows {
		_, _ = fmt.Fprintf(out, "  %-22s %s (target %s)\n", r.name, r.about, r.target)
	}
	_, _ = fmt.Fprintln(out, "\nRows of a move from Kafka, which run only by name, or all as `migrate`:")
	for _, r := range migrationRows {
		_, _ = fmt.Fprintf(out, "  %-22s %s (target %s)\n", r.name, r.about, r.target)
	}
}
