package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/varve-io/varve/infra/testkit/loopback"
	"github.com/varve-io/varve/infra/testkit/server"
	"github.com/varve-io/varve/loadtest/cluster"
)

type options struct {
	binary, profile string
	only            *regexp.Regexp
	limit           int64 // In MiB.
	clients, record int
	duration        time.Duration
}

func main() {
	o := options{only: regexp.MustCompile("")}
	flag.StringVar(&o.binary, "varve", "", "the binary to test (default: build this tree)")
	flag.Int64Var(&o.limit, "limit", 512, "the broker's memory limit in MiB")
	flag.IntVar(&o.clients, "clients", 200, "clients of each kind")
	flag.IntVar(&o.record, "record", 256<<10, "size of a record in bytes; a write has three records")
	flag.DurationVar(&o.duration, "for", 30*time.Second, "duration of the load")
	flag.StringVar(&o.profile, "profile", "", "file for a heap profile from the middle of the load")
	flag.Func("only", "regular expression for the kinds of clients (default: all)", func(s string) (err error) {
		o.only, err = regexp.Compile(s)
		return err
	})
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "memory:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp("", "varve-memory-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if o.binary == "" {
		if o.binary, err = server.Build(ctx, dir); err != nil {
			return err
		}
	}
	l := &load{options: o}
	for _, address := range []*string{&l.address, &l.kafka, &l.admin} {
		if *address, err = loopback.Hold(); err != nil {
			return err
		}
	}
	broker := cluster.Dev(o.binary, l.address, filepath.Join(dir, "log"), "--data", filepath.Join(dir, "data"),
		"--kafka-listen", l.kafka, "--admin-listen", l.admin, "--memory-limit", fmt.Sprint(o.limit, "MiB"))
	if err := broker.Up(ctx); err != nil {
		return err
	}
	defer broker.Kill()
	receiver := startReceiver()
	defer receiver.Close()
	if err := l.prepare(ctx, receiver.URL); err != nil {
		return fmt.Errorf("prepare the data: %w", err)
	}
	failures := errors.Join(l.run(ctx), l.checkRecovery(ctx))
	peak, err := peakResident(broker.PID())
	if err != nil {
		return fmt.Errorf("the broker has ended: %w\n%s", err, broker.Output())
	}
	fmt.Printf("peak resident memory: %d MiB of %d MiB\n", peak>>20, o.limit)
	if peak > o.limit<<20 {
		failures = errors.Join(failures, errors.New("the broker has exceeded its memory limit"))
	}
	return failures
}

// peakResident returns the kernel's high-water mark of a process's resident memory, which misses no spike.
// It includes the pages of mapped files.
func peakResident(pid int) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	match := regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status)
	if match == nil {
		return 0, fmt.Errorf("the status of process %d has no VmHWM", pid)
	}
	kib, err := strconv.ParseInt(string(match[1]), 10, 64)
	return kib << 10, err
}
