package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/varve-io/varve/infra/testkit/gotest"
)

// runAllTiny runs the tiny form of the named benchmarks, or of all if there are no names. A failure does not stop the others.
func runAllTiny(names []string, out, log io.Writer) error {
	all, err := findBenchmarks(os.DirFS("."))
	if err != nil {
		return err
	}
	selected, err := selectBenchmarks(all, names)
	if err != nil {
		return err
	}
	failures := 0
	for _, b := range selected {
		began := time.Now()
		err := b.runTiny(log)
		line := fmt.Sprintf("%4.0f s  %s Benchmark%s", time.Since(began).Seconds(), b.dir, b.name)
		if err != nil {
			failures++
			_, _ = fmt.Fprintf(out, "FAIL %s: %v\n", line, err)
			continue
		}
		_, _ = fmt.Fprintf(out, "ok   %s\n", line)
	}
	if failures > 0 {
		return fmt.Errorf("%d of %d benchmarks failed", failures, len(selected))
	}
	return nil
}

func selectBenchmarks(all []benchmark, names []string) ([]benchmark, error) {
	if len(all) == 0 {
		return nil, errors.New("there are no benchmarks here: run the command in the root of the repository")
	}
	if len(names) == 0 {
		return all, nil
	}
	var selected []benchmark
	for _, name := range names {
		before := len(selected)
		for _, b := range all {
			if b.name == strings.TrimPrefix(name, "Benchmark") {
				selected = append(selected, b)
			}
		}
		if len(selected) == before {
			return nil, fmt.Errorf("there is no benchmark %s", name)
		}
	}
	return selected, nil
}

// runTiny runs the benchmark in a process of its own, with one iteration and one pair.
func (b benchmark) runTiny(log io.Writer) error {
	command := exec.Command("go", "test", "-vet=off", "-tags="+gotest.Tags(), "-run=^$", "-bench=^Benchmark"+b.name+"$", "-benchtime=1x", "-short", "-v", ".")
	if b.hasPairs {
		command.Args = append(command.Args, "-pairs=1")
	}
	command.Dir = b.dir // The package may belong to another module.
	var output bytes.Buffer
	command.Stdout = io.MultiWriter(&output, log)
	command.Stderr = command.Stdout
	if err := command.Run(); err != nil {
		return fmt.Errorf("%w\n%s", err, &output)
	}
	return b.checkOutput(output.String())
}

// checkOutput returns an error unless the benchmark has run, and has reported the result of each of its rows.
func (b benchmark) checkOutput(output string) error {
	if !slices.Contains(strings.Split(output, "\n"), "Benchmark"+b.name) {
		return fmt.Errorf("it did not run: check the build tags of its file\n%s", output)
	}
	for _, r := range slices.Concat(targetRows, streamRows, migrationRows) {
		if r.pkg.dir != b.dir || r.benchmark != b.name {
			continue
		}
		if _, err := readResult(r, output); err != nil {
			return fmt.Errorf("row %s: %w\n%s", r.name, err, output)
		}
	}
	return nil
}
