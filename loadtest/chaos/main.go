package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
)

func main() {
	brokers := flag.Int("brokers", 3, "how many")
	beat := flag.Duration("beat", 2*time.Second, "how long a disturbance lasts, and the calm behind it")
	seed := flag.Uint64("seed", rand.Uint64(), "of everything that is random")
	only := flag.String("only", "", "scenarios to run, with commas between (default: all)")
	dir := flag.String("dir", ".stack/chaos", "where logs are kept while it runs, and after a failure")
	varve := flag.String("varve", "", "the binary to run (default: built from this tree)")
	fsync := flag.String("fsync", "commit", "of the brokers: commit or periodic")
	times := flag.Int("times", 1, "how often to run the scenarios, each time on a new cluster and with the next seed")
	small := flag.Int("small", 2000, "number of small streams beside the busy ones")
	flag.Parse()
	chosen, err := choose(*only, *brokers)
	if err != nil || flag.NArg() > 0 || *brokers < 1 || *times < 1 || *small < 0 {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for i := range *times {
		fmt.Printf("run %d of %d: seed %d, %d brokers\n", i+1, *times, *seed+uint64(i), *brokers)
		ok, err := run(ctx, cluster.Setting{Programs: cluster.Programs{Varve: *varve}, Dir: *dir, Brokers: *brokers, Fsync: *fsync}, chosen, *small, *seed+uint64(i), *beat)
		if err != nil {
			fmt.Fprintln(os.Stderr, "chaos:", err)
		}
		if err != nil || !ok {
			os.Exit(1)
		}
	}
}

// choose lists the scenarios of those names that so many brokers allow.
func choose(names string, brokers int) (chosen []Scenario, err error) {
	wanted := strings.FieldsFunc(names, func(r rune) bool { return r == ',' })
	for _, s := range scenarios {
		named := slices.Contains(wanted, s.name)
		wanted = slices.DeleteFunc(wanted, func(w string) bool { return w == s.name })
		if (named || names == "") && s.brokers <= brokers {
			chosen = append(chosen, s)
		}
	}
	if len(wanted) > 0 || len(chosen) == 0 {
		return nil, fmt.Errorf("no such scenario for %d brokers: %q", brokers, names)
	}
	return chosen, nil
}

// run runs one scenario after the other and prints the table. Those that need brokers that
// acknowledge before they sync have a cluster of their own.
func run(ctx context.Context, s cluster.Setting, chosen []Scenario, small int, seed uint64, beat time.Duration) (ok bool, err error) {
	if s.Dir, err = cluster.Emptied(s.Dir); err != nil {
		return false, err
	}
	fmt.Println("building")
	if err := s.Build(ctx, s.Dir); err != nil {
		return false, err
	}
	var all []Result
	ok = true
	for _, periodic := range []bool{false, true} {
		part := slices.DeleteFunc(slices.Clone(chosen), func(s Scenario) bool { return s.periodic != periodic })
		if len(part) == 0 || ctx.Err() != nil {
			continue
		}
		on := s
		if on.Dir = filepath.Join(s.Dir, "commit"); periodic {
			on.Dir, on.Fsync = filepath.Join(s.Dir, "periodic"), "periodic"
		}
		results, err := play(ctx, on, part, small, seed, beat)
		if err != nil {
			return false, err
		}
		all = append(all, results...)
	}
	for i := range all {
		ok = ok && all[i].OK()
	}
	fmt.Println()
	printTable(os.Stdout, all)
	if ok {
		return true, os.RemoveAll(s.Dir)
	}
	fmt.Printf("\nlogs are kept in %s\n", s.Dir)
	return false, nil
}

// play runs scenarios on one cluster.
func play(ctx context.Context, on cluster.Setting, part []Scenario, small int, seed uint64, beat time.Duration) (all []Result, err error) {
	fmt.Printf("starting a cluster with --fsync %s\n", on.Fsync)
	c, err := newCluster(ctx, on, small)
	if err != nil {
		return nil, err
	}
	c.incremental = true
	for _, s := range part {
		began := time.Now()
		fmt.Printf("%s ...\n", s.name)
		r := c.Run(ctx, s, seed, beat)
		r.Print(os.Stdout)
		fmt.Printf("  %.0f s\n", time.Since(began).Seconds())
		if all = append(all, r); ctx.Err() != nil {
			break
		}
	}
	return all, c.Close()
}
