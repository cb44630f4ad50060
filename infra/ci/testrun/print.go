package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

// printPackage prints one line for a finished package, then the output of its failed and skipped tests.
func printPackage(r result) {
	status, count := "ok", fmt.Sprintf("%4d tests ", r.Passed)
	if r.Outcome == gotest.Failed {
		status, count = "FAIL", fmt.Sprintf("%4d failed", len(r.Failed))
	}
	fmt.Printf("%-5s %-36s %s %6.1fs wall %6.1fs processor\n",
		status, relative(r.Path), count, r.Seconds, r.processor.Seconds())
	for _, test := range slices.Concat(r.Failed, r.Skipped) {
		fmt.Printf("\n%s %s\n%s", r.report.Tests[test], test.Test, r.report.Output[test])
	}
	crashed := strings.Contains(r.Output, "panic:") || strings.Contains(r.Output, "DATA RACE")
	if r.Outcome == gotest.Failed && (len(r.Failed) == 0 || crashed) {
		fmt.Print(r.Output)
	}
}

// summarize returns the last lines of a run, and whether the run succeeded.
func summarize(results []result, seed int64, wall time.Duration) (text string, ok bool) {
	var passed, failed, skipped int
	var processor time.Duration
	text = "\nslowest tests:\n" + slowest(results, 20)
	for _, r := range results {
		passed += r.report.Count(gotest.Passed)
		failed += r.report.Count(gotest.Failed)
		skipped += r.report.Count(gotest.Skipped)
		processor += r.processor
		text += summarizeFailures(&r.report, r.Package)
	}
	if failed > 0 && seed != 0 {
		text += fmt.Sprintf("\nThe tests were shuffled. To repeat their order, pass ARGS=-seed=%d to make.\n", seed)
	}
	text += fmt.Sprintf("\nprocessor time of the tests: %v\ntime: %v\nskips: %d\n%d passed, %d failed, %d skipped\n",
		processor.Round(time.Second), wall.Round(time.Second), skipped, passed, failed, skipped)
	return text, passed > 0 && failed == 0 && skipped == 0
}

// slowest returns one line for each of the n top-level tests with the longest wall time. The time that
// Go reports for a test leaves out its parallel subtests, so the longest subtest counts too.
func slowest(results []result, n int) string {
	seconds := map[string]float64{}
	for _, r := range results {
		for test, s := range r.report.Seconds {
			top, _, _ := strings.Cut(test.Test, "/")
			name := relative(test.Package) + " " + top
			seconds[name] = max(seconds[name], s)
		}
	}
	names := slices.SortedFunc(maps.Keys(seconds), func(a, b string) int {
		return cmp.Or(cmp.Compare(seconds[b], seconds[a]), cmp.Compare(a, b))
	})
	var lines strings.Builder
	for _, name := range names[:min(n, len(names))] {
		fmt.Fprintf(&lines, "%7.1fs  %s\n", seconds[name], name)
	}
	return lines.String()
}

// summarizeFailures returns the name and the first lines of each failure of a package. They are
// repeated at the end of a run, because a crash prints its cause before thousands of lines of stacks.
func summarizeFailures(report *gotest.Report, p gotest.Package) string {
	start := func(output string) string {
		lines := strings.SplitAfter(output, "\n")
		return strings.Join(lines[:min(len(lines), 20)], "")
	}
	if p.Outcome == gotest.Failed && len(p.Failed) == 0 {
		return fmt.Sprintf("\nfailed: %s\n%s", p.Path, start(p.Output))
	}
	var summary strings.Builder
	for _, test := range p.Failed {
		fmt.Fprintf(&summary, "\nfailed: %s %s\n%s", p.Path, test.Test, start(report.Output[test]))
	}
	return summary.String()
}
