package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

const module = "github.com/varve-io/varve"

// options are the command's flags and arguments.
type options struct {
	race, core, short     bool
	full                  bool
	tags                  string // If it is set, only the tests that need these build tags run.
	seed                  int64  // The seed of a shuffled order, or 0.
	run                   string
	count, jobs, parallel int
	timeout               time.Duration
	patterns              []string
}

func (o options) hasTag(tag string) bool { return slices.Contains(strings.Split(o.tags, ","), tag) }

// defaultTimeout returns the time limit for one package. The race detector makes the tests
// that run whole clusters in one process up to ten times slower.
func (o options) defaultTimeout() time.Duration {
	if o.race && !o.core {
		return 2 * time.Hour
	}
	return 40 * time.Minute
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var o options
	flag.BoolVar(&o.race, "race", false, "run the packages with goroutines under the race detector, at reduced sizes")
	flag.BoolVar(&o.core, "core", false, "run only the packages of the concurrent core")
	flag.BoolVar(&o.short, "short", false, "run only the quick packages, at reduced sizes")
	flag.StringVar(&o.tags, "tags", "", "run only the tests that need these comma-separated build tags")
	system := flag.Bool("system", false, "the same as -tags=system: run only the tests that need FUSE, strace or other programs")
	flag.BoolVar(&o.full, "full", false, "with -race or -short, do not reduce the sizes")
	shuffle := flag.Bool("shuffle", false, "run the tests of each package in a random order")
	flag.Int64Var(&o.seed, "seed", 0, "repeat the order of a shuffled run")
	flag.StringVar(&o.run, "run", "", "run only the tests that match this regular expression")
	flag.IntVar(&o.count, "count", 1, "how many times to run each test")
	// The extra jobs use the processor while other tests wait for timers and child processes.
	flag.IntVar(&o.jobs, "jobs", runtime.GOMAXPROCS(0)+3, "how many packages to test at the same time")
	flag.IntVar(&o.parallel, "parallel", 8, "how many parallel tests of a package to run at the same time")
	flag.DurationVar(&o.timeout, "timeout", 0, "the time limit for one package (default 40m, or 2h for -race without -core)")
	flag.Parse()
	o.timeout = cmp.Or(o.timeout, o.defaultTimeout())
	o.patterns = flag.Args()
	if *system {
		o.tags = strings.TrimPrefix(o.tags+","+gotest.SystemTag, ",")
	}
	if *shuffle && o.seed == 0 {
		o.seed = time.Now().UnixNano()
	}
	ok, err := test(ctx, o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
	}
	if !ok || err != nil {
		os.Exit(1)
	}
}

func test(ctx context.Context, o options) (bool, error) {
	if o.short && o.tags != "" {
		return false, errors.New("-short selects other tests than -system and -tags: use one of them")
	}
	if o.jobs < 1 {
		return false, fmt.Errorf("-jobs %d is too low: the minimum is 1", o.jobs)
	}
	if o.timeout <= 0 {
		return false, fmt.Errorf("-timeout %v is too short: it must be positive", o.timeout)
	}
	start := time.Now()
	if err := shareBuildCache(ctx); err != nil {
		return false, err
	}
	packages, err := list(ctx, o)
	if err != nil {
		return false, err
	}
	packages = plan(packages, o)
	if err := prepare(ctx, packages, o); err != nil {
		return false, err
	}
	fmt.Printf("built the tests of %d packages in %v\n", len(packages), time.Since(start).Round(time.Second))
	if packages, err = halve(packages, o); err != nil {
		return false, err
	}
	results, err := runAll(ctx, packages, o)
	summary, ok := summarize(results, o.seed, time.Since(start))
	fmt.Print(summary)
	return ok, err
}
