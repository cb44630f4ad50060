package main

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v5"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/driver"
	"github.com/varve-io/varve/loadtest/peers/nats"
	"github.com/varve-io/varve/loadtest/runner"
	"github.com/varve-io/varve/loadtest/workload"
)

// measure runs an entry once, on servers of its own.
func (r *race) measure(ctx context.Context, e entry, round int) (_ figures, err error) {
	rate, err := r.pace(e.heat)
	if err != nil {
		return nil, err
	}
	// No run pays for the garbage or the unwritten pages of the one before.
	debug.FreeOSMemory()
	syscall.Sync()
	w := e.trial.workload(r.options, e.nodes, rate)
	system, err := r.start(ctx, e.entrant, w)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, system.Close()) }()
	if e.ownTool {
		load := w.Loads[0]
		rate, err := system.(*nats.System).Bench(ctx, load.Producers, int(load.Size.Max), w.Duration)
		return figures{appendRate: rate}, err
	}
	r.noteSettings(e, system.Describe())
	if r.alone { // for whoever wants to profile them
		for _, p := range system.Processes()[:e.nodes] {
			r.say("%s is process %d", p.Name, p.PID)
		}
	}
	if e.trial == idle {
		return r.idleMemory(ctx, e, system)
	}
	return r.load(ctx, e, round, system, w)
}

// load runs a workload. It gives figures only if every acknowledged record was verified.
func (r *race) load(ctx context.Context, e entry, round int, system driver.System, w workload.Workload) (figures, error) {
	var down time.Duration
	o := runner.Options{Keep: true} // the streams go with the servers
	if e.trial == restart {
		o.BeforeVerify = func(ctx context.Context, streams []driver.Stream) (err error) {
			down, err = crash(ctx, system, e.nodes, streams[0])
			return err
		}
	}
	result, err := runner.Run(ctx, system, w, o)
	if result == nil {
		return nil, err
	}
	if err := r.save(e, round, result); err != nil {
		return nil, err
	}
	for _, warning := range result.Warnings {
		r.say("warning: %s", warning)
	}
	switch created := result.Loads[0].Streams; {
	case err != nil && 0 < created && created < w.Loads[0].Streams:
		return nil, &stoppedError{created, err}
	case err != nil:
		return nil, err
	case !result.Verdict.OK():
		return nil, errors.New(result.Verdict.String())
	}
	r.say("%d acknowledged, %d verified, %d unknown", result.Verdict.Acked, result.Verdict.Verified, result.Verdict.Unknown)
	f := figuresOf(result)
	f[downtime] = down.Seconds()
	return f, nil
}

func figuresOf(result *runner.Result) figures {
	l := result.Loads[0]
	f := figures{
		appendRate: l.Appended.RecordsPerSecond, readRate: l.Consumed.RecordsPerSecond + l.Scanned.RecordsPerSecond,
		ackP50: l.Ack.P50.Seconds(), ackP99: l.Ack.P99.Seconds(), ackP999: l.Ack.P999.Seconds(),
		readP99: l.EndToEnd.P99.Seconds(), readP999: l.EndToEnd.P999.Seconds(),
	}
	for _, p := range result.Processes {
		f[memory] += float64(p.PeakMemory)
		f[diskBytes] += float64(p.DataBytes) / float64(result.Verdict.Acked)
	}
	return f
}

// crash kills all nodes, and times from their start until a new client has read a record.
func crash(ctx context.Context, system driver.System, nodes int, s driver.Stream) (time.Duration, error) {
	var kills, starts errgroup.Group
	for node := range nodes {
		kills.Go(func() error { return system.Kill(node) })
	}
	if err := kills.Wait(); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	began := time.Now()
	for node := range nodes {
		starts.Go(func() error { return system.Restart(ctx, node) })
	}
	if err := starts.Wait(); err != nil {
		return 0, err
	}
	at, err := backoff.Retry(ctx, func() (time.Time, error) { return firstRecord(ctx, system, s) },
		backoff.WithBackOff(backoff.NewConstantBackOff(20*time.Millisecond)))
	if err != nil {
		return 0, fmt.Errorf("read %s after the restart: %w", s.Name, err)
	}
	return at.Sub(began), nil
}

// firstRecord returns when a new client got a stream's first record.
func firstRecord(ctx context.Context, system driver.System, s driver.Stream) (at time.Time, err error) {
	client, err := system.Connect(ctx)
	if err != nil {
		return at, err
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err = client.Read(ctx, s, true, func(driver.Position, []byte) {
		if at.IsZero() {
			at = time.Now()
			cancel()
		}
	})
	if at.IsZero() {
		return at, errors.Join(errors.New("no record came"), err)
	}
	return at, nil
}
