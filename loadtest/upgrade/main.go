package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/varve-io/varve/infra/testkit/gotest"
	"github.com/varve-io/varve/loadtest/cluster"
)

// A step is one check. It keeps its files in dir.
type step struct {
	name     string
	run      func(ctx context.Context, b builds, dir string) error
	from, to int    // The format levels of the releases that it applies to. 0 is no limit.
	feature  string // A feature that it covers in place of a sample.
}

func allSteps() []step {
	return []step{
		{name: "open", run: checkOpen},
		{name: "restore", run: checkRestore},
		{name: "settings", run: checkSettings, to: journalLevel - 1},
		{name: "journal", run: checkJournal, from: journalLevel, feature: "recovery"},
		{name: "backup", run: checkBackup, from: journalLevel},
		{name: "timelines", run: checkTimelines, from: 4, feature: "history"},
		{name: "tombstones", run: checkTombstones, from: 4, feature: "deleted-names"},
		{name: "mixed-group", run: checkMixedGroup, from: 4, feature: "mixed-groups"},
		{name: "paged", run: checkPagedCatalog, from: 5, feature: "paged-catalog"},
		{name: "golden", run: checkGolden},
		{name: "full-stop", run: checkFullStop, to: baselineLevel - 1},
		{name: "waiting", run: checkWaiting, to: baselineLevel - 1},
		{name: "pages", run: checkPages, from: 4, to: 4},
		{name: "rolling", run: checkRolling, from: baselineLevel, feature: "versioned-peers"},
		{name: "python", run: checkPython, from: baselineLevel},
		{name: "typescript", run: checkTypeScript, from: baselineLevel},
		{name: "manual-sh", run: checkShellExamples, from: baselineLevel},
		{name: "manual-go", run: checkGoExamples, from: baselineLevel},
		{name: "manual-py", run: checkPythonExamples, from: baselineLevel},
		{name: "manual-ts", run: checkTypeScriptExamples, from: baselineLevel},
	}
}

// A plan is the checks to run for one release.
type plan struct {
	release gotest.Released
	steps   []step
}

// stepTimeout ends a check that hangs. It leaves time to build a tool on a slow machine.
const stepTimeout = 15 * time.Minute

// checksPerProcessor keeps the machine busy while some checks wait. With many more, brokers get too
// little processor time to renew their leases.
const checksPerProcessor = 3

func main() {
	only := flag.String("only", "", "checks to run, separated by commas (default: all)")
	commit := flag.String("release", "", "the beginning of the commit of the release to check (default: all)")
	dir := flag.String("dir", ".stack/upgrade", "where data and logs are kept while it runs, and after a failure")
	quick := flag.Bool("quick", false, "check only the last release")
	jobs := flag.Int("jobs", checksPerProcessor*runtime.GOMAXPROCS(0), "how many checks run at a time")
	flag.Parse()
	plans, err := choose(gotest.Releases(), *commit, *only, *quick)
	if err != nil || flag.NArg() > 0 || *jobs < 1 {
		fmt.Fprintln(os.Stderr, "upgrade:", errors.Join(err, errors.New("see -help")))
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, plans, *dir, *jobs)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "upgrade:", err)
		os.Exit(1)
	}
}

// choose returns what the flags select, beginning with the newest release.
func choose(releases []gotest.Released, commit, only string, quick bool) ([]plan, error) {
	names := strings.FieldsFunc(only, func(r rune) bool { return r == ',' })
	for _, name := range names {
		if !slices.ContainsFunc(allSteps(), func(s step) bool { return s.name == name }) {
			return nil, fmt.Errorf("there is no check %q", name)
		}
	}
	var plans []plan
	for _, r := range slices.Backward(releases) {
		steps := slices.DeleteFunc(allSteps(), func(s step) bool {
			applies := r.Level >= s.from && (s.to == 0 || r.Level <= s.to)
			named := only == "" || slices.Contains(names, s.name)
			return !applies || !named || quick && r.Level < baselineLevel
		})
		if len(steps) > 0 && strings.HasPrefix(r.Commit, commit) {
			plans = append(plans, plan{r, steps})
		}
	}
	if len(plans) == 0 {
		return nil, errors.New("the flags select no check of any release")
	}
	return plans, nil
}

func run(ctx context.Context, plans []plan, dir string, jobs int) error {
	dir, err := cluster.Emptied(dir)
	if err != nil {
		return err
	}
	t, err := buildTree(ctx, dir)
	if err != nil {
		return err
	}
	// Releases are built one at a time, so that the packages that they share are compiled once.
	// The checks of a release run while the next is built.
	errs := make([]error, len(plans))
	var checks sync.WaitGroup
	running := make(chan struct{}, jobs)
	for i, p := range plans {
		b, err := buildRelease(ctx, p.release, t)
		if err != nil {
			errs[i] = fmt.Errorf("%.8s/build: %w", p.release.Commit, err)
			continue
		}
		check := func(s step) error {
			running <- struct{}{}
			defer func() { <-running }()
			return s.report(ctx, b, dir)
		}
		checks.Go(func() { errs[i] = together(p.steps, check) })
	}
	checks.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("these checks failed, and their logs are in %s:\n%w", dir, err)
	}
	return os.RemoveAll(dir)
}

// report runs a check and prints its result. The error only names the check.
func (s step) report(ctx context.Context, b builds, dir string) error {
	name, began := fmt.Sprintf("%.8s/%s", b.Commit, s.name), time.Now()
	if err := s.runIn(ctx, b, filepath.Join(dir, name)); err != nil {
		fmt.Printf("FAIL  %-21s %5.1fs\n%v\n", name, time.Since(began).Seconds(), err)
		return errors.New(name)
	}
	fmt.Printf("ok    %-21s %5.1fs\n", name, time.Since(began).Seconds())
	return nil
}

func (s step) runIn(ctx context.Context, b builds, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return s.run(ctx, b, dir)
}
