package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

// A result is the outcome of one test binary.
type result struct {
	gotest.Package
	report    gotest.Report
	processor time.Duration // It includes the child processes that the tests waited for.
}

// runAll runs the test binaries, o.jobs at a time, and prints each result as it arrives.
// The packages that depend on real time start when the busy ones have ended.
func runAll(ctx context.Context, packages []pkg, o options) ([]result, error) {
	converter, err := goOutput(ctx, "tool", "-n", "test2json")
	if err != nil {
		return nil, err
	}
	var (
		mu      sync.Mutex // Guards results and standard output.
		results []result
		workers errgroup.Group
	)
	workers.SetLimit(o.jobs)
	for _, phase := range phases(packages, o) {
		for _, p := range phase {
			workers.Go(func() error {
				r, err := run(ctx, p, o, converter)
				if err != nil {
					return fmt.Errorf("%s: %w", p.name(), err)
				}
				mu.Lock()
				defer mu.Unlock()
				results = append(results, r)
				printPackage(r)
				return nil
			})
		}
		if err := workers.Wait(); err != nil {
			return results, err
		}
	}
	return results, nil
}

// run runs one test binary. It does not use go test, which would load and hash all of the package's
// dependencies again. converter is the path of test2json.
func run(ctx context.Context, p pkg, o options, converter string) (result, error) {
	// The binary enforces its own time limit, except in TestMain.
	limited, cancel := context.WithTimeout(ctx, o.timeout+time.Minute)
	defer cancel()
	var output bytes.Buffer
	binary := exec.CommandContext(limited, p.binary, o.testFlags(p)...)
	binary.Dir, binary.Stdout, binary.Stderr = p.Dir, &output, &output
	binary.WaitDelay = 10 * time.Second // A child process that was left running may hold the output open.
	if !o.race && p.within(inProcess) {
		binary.Env = append([]string{fewCollections}, binary.Environ()...)
	}
	if dir := memoryScratch(p, o); dir != "" {
		defer func() { _ = os.RemoveAll(dir) }()
		binary.Env = append(binary.Environ(), "TMPDIR="+dir)
	}
	start := time.Now()
	if err := binary.Start(); err != nil {
		return result{}, err
	}
	if err := binary.Wait(); err != nil {
		// A binary can crash, or fail after it has printed PASS. This line sets the package's outcome.
		fmt.Fprintf(&output, "\n%v\n\x16FAIL\n", err)
	}
	wall := time.Since(start)

	convert := exec.CommandContext(ctx, converter, "-t", "-p", p.ImportPath)
	convert.Stdin = &output
	events, err := convert.Output()
	if err != nil {
		return result{}, fmt.Errorf("test2json: %w", err)
	}
	r := result{processor: binary.ProcessState.UserTime() + binary.ProcessState.SystemTime()}
	if err := r.report.Parse(bytes.NewReader(events)); err != nil {
		return result{}, err
	}
	if len(r.report.Packages) != 1 {
		return result{}, fmt.Errorf("the test binary ended without a result:\n%s", events)
	}
	r.Package = r.report.Packages[0]
	r.Seconds = wall.Seconds()
	return r, nil
}

// testFlags returns the arguments of p's test binary.
func (o options) testFlags(p pkg) []string {
	flags := []string{
		"-test.v=test2json",
		"-test.paniconexit0",
		fmt.Sprintf("-test.count=%d", o.count),
		fmt.Sprintf("-test.parallel=%d", o.parallel),
		fmt.Sprintf("-test.timeout=%v", o.timeout),
	}
	if (o.race || o.short) && !o.full {
		flags = append(flags, "-test.short")
	}
	if o.short && p.name() == goClient {
		flags = append(flags, "-test.skip=^Example")
	}
	if o.race && oneProcessor(p) {
		flags = append(flags, "-test.cpu=1")
	}
	if o.seed != 0 {
		flags = append(flags, fmt.Sprintf("-test.shuffle=%d", o.seed))
	}
	if o.run != "" {
		flags = append(flags, "-test.run="+o.run)
	} else if len(p.only) > 0 {
		flags = append(flags, "-test.run=^("+strings.Join(p.only, "|")+")$")
	}
	return flags
}
