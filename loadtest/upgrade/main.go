package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
)

// A step is one check. It keeps its files in dir.
type step struct {
	name string
	run  func(ctx context.Context, b builds, dir string) error
}

// stepTimeout ends a check that hangs. It leaves time to build a tool on a slow machine.
const stepTimeout = 15 * time.Minute

func main() {
	only := flag.String("only", "", "checks to run, separated by commas (default: all)")
	dir := flag.String("dir", ".stack/upgrade", "where data and logs are kept while it runs, and after a failure")
	flag.Parse()
	steps, err := choose(*only)
	if err != nil || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "upgrade:", errors.Join(err, errors.New("see -help")))
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, steps, *dir)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "upgrade:", err)
		os.Exit(1)
	}
}

// choose returns the named checks, or all of them.
func choose(names string) ([]step, error) {
	all := []step{
		{"open", checkOpen}, {"restore", checkRestore}, {"rolling", checkRolling},
		{"commands", checkCommands}, {"shards", checkShards}, {"flags", checkFlags}, {"go-api", checkGoAPI}, {"protobuf", checkProtobuf},
	}
	if names == "" {
		return all, nil
	}
	var chosen []step
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(s step) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no check %q", name)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

func run(ctx context.Context, steps []step, dir string) error {
	dir, err := cluster.Emptied(dir)
	if err != nil {
		return err
	}
	fmt.Printf("building release %.7s and this tree\n", release)
	b, err := build(ctx, dir)
	if err != nil {
		return err
	}
	failed := 0
	for _, s := range steps {
		began := time.Now()
		if err := s.runIn(ctx, b, filepath.Join(dir, s.name)); err != nil {
			failed++
			fmt.Printf("FAIL  %-9s %5.1fs\n%v\n", s.name, time.Since(began).Seconds(), err)
			continue
		}
		fmt.Printf("ok    %-9s %5.1fs\n", s.name, time.Since(began).Seconds())
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d checks failed; the logs are in %s", failed, len(steps), dir)
	}
	return os.RemoveAll(dir)
}

func (s step) runIn(ctx context.Context, b builds, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return s.run(ctx, b, dir)
}
