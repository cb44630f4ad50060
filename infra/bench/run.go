package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"

	"github.com/varve-io/varve/infra/bench/pairs"
)

// A runner runs benchmarks, each once, also if several rows need it.
type runner struct {
	log     io.Writer         // It gets all that the benchmarks print.
	outputs map[string]output // By directory and command line.
}

type output struct {
	text string
	err  error
}

// measure runs a row's benchmark in a process of its own.
func (rn runner) measure(ctx context.Context, r row) (result, error) {
	command := exec.CommandContext(ctx, "go", "test", "-tags="+r.pkg.tags, "-run=^$", "-bench=^Benchmark"+r.benchmark+"$", "-benchtime=1x", "-timeout=1h", "-v", ".")
	command.Args = append(command.Args, strings.Fields(r.flags)...)
	if count := pairs.Count(0); count > 0 && r.pkg.hasPairs {
		command.Args = append(command.Args, fmt.Sprint("-pairs=", count))
	}
	command.Dir = r.pkg.dir // The package may belong to another module.
	key := command.Dir + " " + command.String()
	out, ran := rn.outputs[key]
	if !ran {
		var text bytes.Buffer
		command.Stdout = io.MultiWriter(&text, rn.log)
		command.Stderr = command.Stdout
		out.err = command.Run()
		out.text = text.String()
		rn.outputs[key] = out
	}
	if out.err != nil {
		return result{}, fmt.Errorf("%w\n%s", out.err, out.text)
	}
	return readResult(r, out.text)
}

// readResult finds a row's result in the output of its benchmark. Only a single figure may lack ratios.
func readResult(r row, output string) (result, error) {
	metric := cmp.Or(r.metric, pairs.Figure)
	ratios, err := pairs.Parse(output, metric)
	if err != nil {
		return result{}, err
	}
	if len(ratios) == 0 && r.single {
		value, err := figure(output, metric)
		return result{Interval: pairs.Interval{Mean: value, Low: value, High: value}}, err
	}
	interval, err := pairs.Estimate(ratios)
	if err != nil {
		return result{}, fmt.Errorf("%s: %w", metric, err)
	}
	return result{Interval: interval, pairs: len(ratios)}, nil
}

// figure finds a metric in the line that go test prints for a benchmark:
//
//	BenchmarkX-2   1   0.85 figure   12 B/op
func figure(output, metric string) (float64, error) {
	for line := range strings.Lines(output) {
		fields := strings.Fields(line)
		if len(fields) < 4 || !strings.HasPrefix(fields[0], "Benchmark") {
			continue
		}
		for i := 2; i+1 < len(fields); i += 2 {
			if fields[i+1] == metric {
				return strconv.ParseFloat(fields[i], 64)
			}
		}
	}
	return 0, fmt.Errorf("the benchmark reported no %s", metric)
}
