package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/varve-io/varve/infra/store"
	"github.com/varve-io/varve/infra/store/minio"
	"github.com/varve-io/varve/infra/store/versity"
	"github.com/varve-io/varve/loadtest/cluster"
)

func main() {
	stores := flag.String("store", "minio,versity", "object stores to run on, one after the other, with commas between")
	beat := flag.Duration("beat", 4*time.Second, "how long each part of the load lasts")
	small := flag.Int("small", 2000, "how many small streams there are beside the busy ones")
	seed := flag.Uint64("seed", rand.Uint64(), "of everything that is random")
	dir := flag.String("dir", ".stack/disaster", "where logs are kept while it runs, and after a failure")
	varve := flag.String("varve", "", "the binary to run (default: built from this tree)")
	flag.Parse()
	programs, err := choose(*stores)
	if err != nil || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "disaster:", err)
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	fmt.Printf("seed %d\n", *seed)
	ok, err := all(ctx, programs, Setting{Programs: cluster.Programs{Varve: *varve}, Dir: *dir, Beat: *beat, Seed: *seed, Small: max(*small, largeStreams+mixedStreams)})
	if err != nil {
		fmt.Fprintln(os.Stderr, "disaster:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

// choose lists the object stores of those names.
func choose(names string) (chosen []store.Program, err error) {
	for name := range strings.SplitSeq(names, ",") {
		switch name {
		case "minio":
			chosen = append(chosen, minio.Program())
		case "versity":
			chosen = append(chosen, versity.Program())
		default:
			return nil, fmt.Errorf("no such object store: %q", name)
		}
	}
	return chosen, nil
}

// all runs the disaster on one object store after the other.
func all(ctx context.Context, programs []store.Program, s Setting) (ok bool, err error) {
	if s.Dir, err = cluster.Emptied(s.Dir); err != nil {
		return false, err
	}
	fmt.Println("building")
	if err := s.Build(ctx, s.Dir); err != nil {
		return false, err
	}
	ok = true
	for _, p := range programs {
		fmt.Printf("\non %s\n", p.Name)
		on := s
		on.Dir = filepath.Join(s.Dir, p.Name)
		good, err := Run(ctx, p, on, os.Stdout)
		if err != nil {
			return false, err
		}
		ok = ok && good
	}
	if ok {
		return true, os.RemoveAll(s.Dir)
	}
	fmt.Printf("\nlogs are kept in %s\n", s.Dir)
	return false, nil
}
