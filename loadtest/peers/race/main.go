package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"syscall"
	"time"
)

// options are the flags.
type options struct {
	alone, list      bool
	peerAlone        bool
	only             regexp.Regexp
	rounds           int
	duration, warmup time.Duration
	sustain          time.Duration
	scale, rate      float64
	varve, store     string
	dir, tmpfs       string
}

func parse(args []string) (o options, err error) {
	f := flag.NewFlagSet("race", flag.ExitOnError)
	f.TextVar(&o.only, "only", regexp.MustCompile(""), "only the rows whose names match this `regexp`")
	f.BoolVar(&o.list, "list", false, "print the names of the rows, and run nothing")
	f.BoolVar(&o.alone, "alone", false, "run Varve's side only, and print its own figures")
	f.BoolVar(&o.peerAlone, "peer-alone", false, "run the other system's side only, and print its own figures")
	f.IntVar(&o.rounds, "rounds", 3, "runs of each system, of which the median counts")
	f.DurationVar(&o.duration, "duration", 10*time.Second, "measured in each run, after a warm-up of a fifth of it")
	f.DurationVar(&o.sustain, "sustain", 10*time.Minute, "length of the one run of ordinary-sustained on each system")
	f.DurationVar(&o.warmup, "jvm-warmup", 4*time.Minute, "load on Kafka's JVMs before their first run")
	f.Float64Var(&o.scale, "scale", 1, "part of the 10,000 streams, of the streams over HTTP, of the 5,000 partitions, of the 1.5 million events and of the bytes of a catch-up that is used")
	f.Float64Var(&o.rate, "rate", 0, "records a second in the paced rows (default half of the slower system's highest)")
	f.StringVar(&o.varve, "varve", "", "a varve `binary` (default built from the tree)")
	f.StringVar(&o.store, "store", "dir", "Varve's object store, except on three nodes over HTTP: dir or minio")
	f.StringVar(&o.dir, "dir", ".stack/race", "for reports, and for the servers' data while they run")
	f.StringVar(&o.tmpfs, "tmpfs", "/dev/shm", "`directory` in memory for Varve's bucket in the rows against Kafka")
	_ = f.Parse(args) // it exits on an error
	if f.NArg() > 0 || o.rounds < 1 || o.duration <= 0 || o.warmup <= 0 || o.sustain <= 0 || o.scale <= 0 || o.rate < 0 {
		return o, errors.New("there are only flags, and their numbers must be positive; see -help")
	}
	if o.alone && o.peerAlone {
		return o, errors.New("-alone and -peer-alone exclude each other; leave both out to run both systems")
	}
	return o, nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// A reader of our output that goes away must not end us while servers run.
	signal.Ignore(syscall.SIGPIPE)
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "race:", err)
		os.Exit(1)
	}
}

var errShort = errors.New("a row is short")

func run(ctx context.Context, args []string, out, progress io.Writer) error {
	o, err := parse(args)
	if err != nil {
		return err
	}
	rows, traced := chosen(o), o.only.MatchString(traceRow) && !o.peerAlone
	if len(rows) == 0 && !traced {
		return fmt.Errorf("no row matches %q; -list prints their names", &o.only)
	}
	if o.list {
		for _, row := range rows {
			fmt.Fprintln(out, row.name())
		}
		if traced {
			fmt.Fprintln(out, traceRow)
		}
		return nil
	}
	r := &race{options: o, progress: progress, results: results{}}
	if err := r.prepare(ctx); err != nil {
		return err
	}
	r.runHeats(ctx, plan(rows, o), r.measure)
	if err := r.dropReplayable(); err != nil {
		r.say("warning: %v", err) // An interrupted race cannot delete Kafka's topics, and still prints its table.
	}
	if err := r.stopKafka(); err != nil {
		return err
	}
	table := r.table(rows)
	if traced {
		r.trace(ctx, table)
	}
	if err := r.print(out, table); err != nil {
		return err
	}
	if err := os.WriteFile(r.path("chart.svg"), r.chart(rows), 0o600); err != nil {
		return err
	}
	if err := os.WriteFile(r.path("table.md"), r.markdown(rows), 0o600); err != nil {
		return err
	}
	if !table.OK() {
		return errShort
	}
	return nil
}
