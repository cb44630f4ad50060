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
	only := flag.String("only", "", "scenarios to run, with commas between (default: all but overload)")
	dir := flag.String("dir", ".stack/chaos", "where logs are kept while it runs, and after a failure")
	varve := flag.String("varve", "", "the binary to run (default: built from this tree)")
	fsync := flag.String("fsync", "commit", "of the brokers: commit or periodic")
	times := flag.Int("times", 1, "how often to run the scenarios, each time on a new cluster and with the next seed")
	var o options
	flag.IntVar(&o.smallCount, "small", 2000, "number of small streams beside the busy ones")
	flag.StringVar(&o.victim, "victim", roleCatalogLeader, "the broker that half works: catalog-leader, controller or plain")
	flag.DurationVar(&o.overloadFor, "overload", 10*time.Minute, "how long the scenario overload lasts")
	flag.Parse()
	chosen, err := choose(*only, *brokers)
	if !slices.Contains([]string{roleCatalogLeader, roleController, rolePlain}, o.victim) {
		err = fmt.Errorf("-victim %q: want catalog-leader, controller or plain", o.victim)
	}
	if o.overloadFor <= 0 {
		err = fmt.Errorf("-overload %v: want a positive duration", o.overloadFor)
	}
	if err != nil || flag.NArg() > 0 || *brokers < 1 || *times < 1 || o.smallCount < 0 {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for i := range *times {
		fmt.Printf("run %d of %d: seed %d, %d brokers\n", i+1, *times, *seed+uint64(i), *brokers)
		ok, err := run(ctx, cluster.Setting{Programs: cluster.Programs{Varve: *varve}, Dir: *dir, Brokers: *brokers, Fsync: *fsync}, chosen, o, *seed+uint64(i), *beat)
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
		byDefault := names == "" && !s.onRequest
		if byDefault && s.layout == smallDisks && os.Geteuid() != 0 {
			fmt.Printf("%s is left out, because it needs root\n", s.name)
			continue
		}
		if (named || byDefault) && s.brokers <= brokers {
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
func run(ctx context.Context, s cluster.Setting, chosen []Scenario, o options, seed uint64, beat time.Duration) (ok bool, err error) {
	if s.Dir, err = cluster.Emptied(s.Dir); err != nil {
		return false, err
	}
	fmt.Println("building")
	if err := s.Build(ctx, s.Dir); err != nil {
		return false, err
	}
	var all []Result
	ok = true
	for _, part := range byCluster(chosen) {
		if ctx.Err() != nil {
			break
		}
		on := s
		on.Dir = filepath.Join(s.Dir, clusterName(part[0]))
		if part[0].periodic {
			on.Fsync = "periodic"
		}
		results, err := play(ctx, on, part, o, seed, beat)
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

// clusterName names the cluster on which a scenario runs.
func clusterName(s Scenario) string {
	switch {
	case s.layout == fiveBrokers:
		return "five"
	case s.layout != sharedCluster:
		return s.name
	case s.periodic:
		return "periodic"
	}
	return "commit"
}

// byCluster groups consecutive scenarios that run on the same cluster.
func byCluster(chosen []Scenario) (parts [][]Scenario) {
	for i, s := range chosen {
		if i == 0 || clusterName(s) != clusterName(chosen[i-1]) {
			parts = append(parts, nil)
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], s)
	}
	return parts
}

// play runs scenarios on one cluster.
func play(ctx context.Context, on cluster.Setting, part []Scenario, o options, seed uint64, beat time.Duration) (all []Result, err error) {
	fmt.Printf("starting a cluster with --fsync %s\n", on.Fsync)
	c, err := newCluster(ctx, on, part[0].layout, o)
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
