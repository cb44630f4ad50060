package runner

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/usage"
)

// drive is the run proper, from the first record to the last answer.
func (r *run) drive(ctx context.Context) error {
	producers, scanners, prober := newCrew(ctx), newCrew(ctx), newCrew(ctx)
	defer producers.stop()
	defer scanners.stop()
	defer prober.stop()
	if r.History {
		prober.Go(func() { r.probe(prober.ctx, r.clients.next().(driver.Tailer)) })
		r.contend(prober)
	}
	if r.Duration == 0 {
		defer r.measure(ctx)()
		return r.phase(ctx, "measuring", r.expected(), r.moved, func(ctx context.Context) error {
			r.start(producers, scanners)
			return cmp.Or(producers.finish(ctx), scanners.finish(ctx), r.awaitConsumers(ctx))
		})
	}

	var start time.Duration
	if r.Warmup > 0 {
		start = r.start(producers, scanners) + r.Warmup
		if err := r.wait(ctx, "warming up", start); err != nil {
			return err
		}
	}
	stop := r.measure(ctx)
	if r.Warmup == 0 {
		start = r.start(producers, scanners)
	}
	faults, well := errgroup.WithContext(ctx)
	r.inject(well, faults, start)
	err := r.wait(well, "measuring", start+r.Duration)
	stop()
	scanners.stop()
	if err := cmp.Or(faults.Wait(), err); err != nil {
		return err
	}
	return r.phase(ctx, "draining", 0, r.moved, func(ctx context.Context) error {
		return cmp.Or(producers.finish(ctx), r.awaitConsumers(ctx))
	})
}

// start sets producers and scanners to work, and returns when their schedules begin.
func (r *run) start(producers, scanners *crew) time.Duration {
	now := r.now()
	for _, l := range r.loads {
		for n, s := range l.streams {
			for i, p := range s.producers {
				producers.Go(func() {
					// A context of its own, or thousands would queue for the lock of one channel.
					ctx, cancel := context.WithCancel(producers.ctx)
					defer cancel()
					p.run(ctx, r.schedule(l, i*l.Streams+n, now))
				})
			}
			for i := range s.scanners {
				scanners.Go(func() { r.scan(scanners.ctx, s, i) })
			}
		}
	}
	return now
}

// expected is how many records a run without a duration writes and reads.
func (r *run) expected() (n uint64) {
	for _, l := range r.loads {
		n += l.Records*uint64(1+l.Consumers) + l.Preloaded()*uint64(l.Streams*l.Scanners)
	}
	return n
}

// wait is a phase that lasts until a given time.
func (r *run) wait(ctx context.Context, name string, until time.Duration) error {
	return r.phase(ctx, name, uint64(max(until-r.now(), 0)), func() uint64 { return uint64(r.now()) },
		func(ctx context.Context) error { return r.sleepUntil(ctx, until) })
}

// measure begins the measured part, which lasts until stop is called.
func (r *run) measure(ctx context.Context) (stop func()) {
	every := max(250*time.Millisecond, r.Duration/1000)
	watch := usage.Start(ctx, r.target, every)
	begin := r.now()
	for _, l := range r.loads {
		l.first = l.read(begin)
		l.last = l.first
	}
	sample := func() {
		for _, l := range r.loads {
			l.sample(r.now())
		}
	}
	sampler := newCrew(ctx)
	sampler.Go(func() {
		// The last sample is stop's, and is not to cover a mere instant.
		for r.sleepUntil(sampler.ctx, r.now()+every) == nil && (r.Duration == 0 || r.now()+every/2 < begin+r.Duration) {
			sample()
		}
	})
	return func() {
		sampler.stop()
		sample()
		r.result.Seconds = (r.now() - begin).Seconds()
		r.result.Processes, r.result.Runner = watch.Stop(ctx)
	}
}

// inject lets each fault happen at its time, or once those before it that hit the same thing
// are undone.
func (r *run) inject(ctx context.Context, g *errgroup.Group, start time.Duration) {
	undone := make([]chan struct{}, len(r.Faults))
	for i, f := range r.Faults {
		undone[i] = make(chan struct{})
		g.Go(func() error {
			defer close(undone[i])
			for j, before := range r.Faults[:i] {
				if f.Conflicts(before) {
					<-undone[j]
				}
			}
			if err := r.sleepUntil(ctx, start+f.At); err != nil {
				return err
			}
			from := r.now() - start
			if err := r.target.(driver.Injector).Inject(ctx, f); err != nil {
				return fmt.Errorf("%s: %w", f, err)
			}
			if from > r.Duration {
				r.unproven("%s came after the load had ended, as the fault before it took long to undo", f)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			r.result.Faults = append(r.result.Faults, FaultResult{f.String(), from.Seconds(), (r.now() - start).Seconds()})
			slices.SortFunc(r.result.Faults, func(a, b FaultResult) int { return cmp.Compare(a.From, b.From) })
			return nil
		})
	}
}
