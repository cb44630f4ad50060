package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"time"
)

func main() {
	verbose := flag.Bool("v", false, "show what each benchmark measured")
	list := flag.Bool("list", false, "describe all rows, and run none")
	tiny := flag.Bool("tiny", false, "run every benchmark, or the named ones, once at a tiny size")
	flag.Parse()
	log := io.Discard
	if *verbose {
		log = os.Stderr
	}
	if *tiny {
		if err := runAllTiny(flag.Args(), os.Stdout, log); err != nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
			os.Exit(1)
		}
		return
	}
	if *list {
		printList(os.Stdout)
		return
	}
	selected, err := selectRows(flag.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(2)
	}
	benchmarks := runner{log: log, outputs: map[string]output{}}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	began := time.Now()
	passed := printTable(ctx, os.Stdout, os.Stderr, selected, benchmarks.measure)
	fmt.Printf("\nMeasured on commit %s with %d cores, in %v.\n", commit(ctx), runtime.NumCPU(), time.Since(began).Round(time.Second))
	stop()
	if !passed {
		os.Exit(1)
	}
}

// commit names the checked-out commit, and says if files differ from it.
func commit(ctx context.Context) string {
	out, err := exec.CommandContext(context.WithoutCancel(ctx), "git", "describe", "--always", "--abbrev=8", "--exclude=*", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}
