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

	"github.com/varve-io/varve/infra/gotest"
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
	commit := flag.String("release", "", "the beginning of the commit of the release to check (default: all)")
	dir := flag.String("dir", ".stack/upgrade", "where data and logs are kept while it runs, and after a failure")
	flag.Parse()
	steps, err := choose(*only)
	releases := slices.DeleteFunc(gotest.Releases(), func(r gotest.Released) bool { return !strings.HasPrefix(r.Commit, *commit) })
	if len(releases) == 0 {
		err = fmt.Errorf("there is no release %q", *commit)
	}
	if err != nil || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "upgrade:", errors.Join(err, errors.New("see -help")))
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, releases, steps, *dir)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "upgrade:", err)
		os.Exit(1)
	}
}

// choose returns the named checks, or all of them.
func choose(names string) ([]step, error) {
	all := []step{
		{"open", checkOpen}, {"restore", checkRestore}, {"settings", checkSettings}, {"rolling", checkRolling},
		{"commands", checkCommands}, {"shards", checkShards}, {"flags", checkFlags}, {"go-api", checkGoAPI}, {"protobuf", checkProtobuf},
		{"golden", checkGolden}, {"transactions", checkTransactions},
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

func run(ctx context.Context, releases []gotest.Released, steps []step, dir string) error {
	dir, err := cluster.Emptied(dir)
	if err != nil {
		return err
	}
	t, err := buildTree(ctx, dir)
	if err != nil {
		return err
	}
	all := make([]builds, len(releases))
	for i, release := range releases {
		if all[i], err = buildRelease(ctx, release, t); err != nil {
			return err
		}
	}
	err = together(all, func(b builds) error {
		return together(steps, func(s step) error { return s.report(ctx, b, dir) })
	})
	if err != nil {
		return fmt.Errorf("these checks failed, and their logs are in %s:\n%w", dir, err)
	}
	return os.RemoveAll(dir)
}

// report runs a check and prints its result. The error only names the check.
func (s step) report(ctx context.Context, b builds, dir string) error {
	if s.name == "shards" && b.Level > 1 {
		return nil // It is about the clients that know neither growth nor large streams.
	}
	if s.name == "settings" && b.Level >= journalLevel {
		return nil // It is about the buckets that have no journal.
	}
	name, began := fmt.Sprintf("%.8s/%s", b.Commit, s.name), time.Now()
	if err := s.runIn(ctx, b, filepath.Join(dir, name)); err != nil {
		fmt.Printf("FAIL  %-18s %5.1fs\n%v\n", name, time.Since(began).Seconds(), err)
		return errors.New(name)
	}
	fmt.Printf("ok    %-18s %5.1fs\n", name, time.Since(began).Seconds())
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
