package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/gotest"
)

const module = "github.com/varve-io/varve"

// options are the command's flags and arguments.
type options struct {
	short, system bool
	shuffle       bool
	run           string
	count, jobs   int
	timeout       time.Duration
	patterns      []string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var o options
	flag.BoolVar(&o.short, "short", false, "run only the quick packages, without the race detector")
	flag.BoolVar(&o.system, "system", false, "run only the tests that need FUSE, strace or other servers, without the race detector")
	flag.BoolVar(&o.shuffle, "shuffle", false, "run the tests of each package in a random order")
	flag.StringVar(&o.run, "run", "", "run only the tests that match this regular expression")
	flag.IntVar(&o.count, "count", 1, "how many times to run each test")
	// The extra job uses the processor while other tests wait for timers and child processes.
	flag.IntVar(&o.jobs, "jobs", runtime.GOMAXPROCS(0)+1, "how many packages to test at the same time")
	flag.DurationVar(&o.timeout, "timeout", 45*time.Minute, "the time limit for one package")
	flag.Parse()
	o.patterns = flag.Args()
	ok, err := test(ctx, o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
	}
	if !ok || err != nil {
		os.Exit(1)
	}
}

func test(ctx context.Context, o options) (bool, error) {
	if o.short && o.system {
		return false, errors.New("-short and -system select different tests: use one of them")
	}
	if o.jobs < 1 {
		return false, fmt.Errorf("-jobs %d is too low: the minimum is 1", o.jobs)
	}
	start := time.Now()
	packages, err := list(ctx, o)
	if err != nil {
		return false, err
	}
	race := !o.short && !o.system && raceDetectorWorks(ctx, os.Stdout)
	if !o.short {
		if err := installStores(ctx); err != nil {
			return false, err
		}
	}
	jobs := plan(packages, o, race)
	compile(ctx, jobs)
	counts, err := runJobs(ctx, jobs, o)
	passed, failed, skipped := counts[gotest.Passed], counts[gotest.Failed], counts[gotest.Skipped]
	fmt.Printf("\ntime: %v\nskips: %d\n%d passed, %d failed, %d skipped\n", time.Since(start).Round(time.Second), skipped, passed, failed, skipped)
	return passed > 0 && failed == 0 && skipped == 0, err
}

// runJobs starts the jobs in order, o.jobs at a time, and counts the outcomes of their tests.
func runJobs(ctx context.Context, jobs []job, o options) (map[gotest.Outcome]int, error) {
	var (
		mu     sync.Mutex // Guards counts, recap and standard output.
		counts = map[gotest.Outcome]int{}
		recap  strings.Builder
		pool   errgroup.Group
	)
	pool.SetLimit(o.jobs)
	for _, j := range jobs {
		pool.Go(func() error {
			var report gotest.Report
			err := gotest.Run(ctx, j.module, &report, func(p gotest.Package) {
				mu.Lock()
				defer mu.Unlock()
				printPackage(&report, p, j.race)
				recap.WriteString(summarizeFailures(&report, p))
			}, j.args(o)...)
			mu.Lock()
			defer mu.Unlock()
			for _, outcome := range []gotest.Outcome{gotest.Passed, gotest.Failed, gotest.Skipped} {
				counts[outcome] += report.Count(outcome)
			}
			return err
		})
	}
	err := pool.Wait()
	fmt.Print(recap.String())
	return counts, err
}

// printPackage prints one line for a finished package, then the output of its failed and skipped tests.
func printPackage(report *gotest.Report, p gotest.Package, race bool) {
	name, mode := strings.TrimPrefix(p.Path, module+"/"), ""
	if race {
		mode = "  race"
	}
	switch p.Outcome {
	case gotest.Skipped:
		fmt.Printf("-     %-40s no tests\n", name)
	case gotest.Passed:
		fmt.Printf("ok    %-40s %4d tests  %6.1fs%s\n", name, p.Passed, p.Seconds, mode)
	default:
		fmt.Printf("FAIL  %-40s %4d failed %6.1fs%s\n", name, len(p.Failed), p.Seconds, mode)
	}
	for _, test := range slices.Concat(p.Failed, p.Skipped) {
		fmt.Printf("\n%s %s\n%s", report.Tests[test], test.Test, report.Output[test])
	}
	if p.Outcome == gotest.Failed && (len(p.Failed) == 0 || strings.Contains(p.Output, "panic:") || strings.Contains(p.Output, "DATA RACE")) {
		fmt.Print(p.Output)
	}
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
