package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	verbose := flag.Bool("v", false, "show what each benchmark measured")
	flag.Parse()
	said := io.Discard
	if *verbose {
		said = os.Stderr
	}
	for _, name := range flag.Args() {
		if !slices.ContainsFunc(rows, func(r row) bool { return r.name == name }) {
			fmt.Fprintf(os.Stderr, "bench: there is no row %s\n", name)
			os.Exit(2)
		}
	}
	short := false
	outputs := map[string]string{} // of benchmarks with several rows
	for _, r := range rows {
		if (flag.NArg() > 0 || r.onRequest) && !slices.Contains(flag.Args(), r.name) {
			continue
		}
		var err error
		output, ran := outputs[r.pkg+r.benchmark]
		if !ran {
			output, err = run(ctx, r, said)
			outputs[r.pkg+r.benchmark] = output
		}
		got := 0.0
		if err == nil {
			got, err = figure(output, r.metric)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "bench: %s: %v\n", r.name, err)
			if ctx.Err() != nil {
				os.Exit(1)
			}
			short = true
			continue
		}
		fmt.Println(r.line(got))
		short = short || !r.ok(got)
	}
	if short {
		os.Exit(1)
	}
}

// run runs a row's benchmark in a process of its own, and returns what it printed.
func run(ctx context.Context, r row, said io.Writer) (string, error) {
	command := exec.CommandContext(ctx, "go", "test", "-tags="+r.tags, "-run=^$", "-bench=^Benchmark"+r.benchmark+"$", "-benchtime=1x", "-timeout=1h", "-v", ".")
	command.Args = append(command.Args, strings.Fields(r.flags)...)
	command.Dir = r.pkg // The package may belong to another module.
	var out bytes.Buffer
	command.Stdout, command.Stderr = io.MultiWriter(&out, said), io.MultiWriter(&out, said)
	if err := command.Run(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, &out)
	}
	return out.String(), nil
}
