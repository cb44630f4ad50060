package runner

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/loadtest/runner/driver"
)

// Status is how far a run is.
type Status struct {
	Phase       string
	Done, Total uint64 // in a unit of the phase's own; Total is 0 when it is not known
	// Appended and Read count records since the run began.
	Appended, Read uint64
}

// ErrStalled says that a system made no progress for the workload's timeout.
var ErrStalled = errors.New("no progress")

// phase does some work, tells of its progress, and cancels it with ErrStalled when done has
// not moved for the workload's timeout.
func (r *run) phase(ctx context.Context, name string, total uint64, done func() uint64, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	start := done()
	ended := make(chan error, 1)
	go func() { ended <- work(ctx) }()
	tick := time.NewTicker(min(250*time.Millisecond, r.Timeout/4))
	defer tick.Stop()
	for last, moved := start, r.now(); ; {
		if r.options.Progress != nil {
			appended, read := r.counts()
			r.options.Progress(Status{name, last - start, total, appended, read})
		}
		select {
		case err := <-ended:
			if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(err, cause) {
				err = fmt.Errorf("%w: %w", cause, err)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		case <-tick.C:
		}
		if now := done(); now != last {
			last, moved = now, r.now()
		} else if r.now()-moved > r.Timeout {
			cancel(fmt.Errorf("%w for %s, the workload's timeout", ErrStalled, r.Timeout))
		}
	}
}

func (r *run) counts() (appended, read uint64) {
	for _, l := range r.loads {
		at := l.read(0)
		appended, read = appended+at.appended.records, read+at.consumed.records+at.scanned.records
	}
	return appended, read
}

// moved is the progress of most phases: all that has been done.
func (r *run) moved() uint64 {
	appended, read := r.counts()
	return appended + read + r.steps.Load()
}

// eachStream does something for every stream, a few at a time, up to the first error.
func (r *run) eachStream(ctx context.Context, do func(context.Context, *stream) error) error {
	var g errgroup.Group
	var failed atomic.Bool
	g.SetLimit(16)
	for _, s := range r.streams {
		if failed.Load() || ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			err := do(ctx, s)
			failed.CompareAndSwap(false, err != nil)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// crew is goroutines that outlive a phase.
type crew struct {
	sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
}

func newCrew(ctx context.Context) *crew {
	c := &crew{}
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// finish waits for them, and stops them if ctx ends first.
func (c *crew) finish(ctx context.Context) error {
	defer context.AfterFunc(ctx, c.cancel)()
	c.Wait()
	return context.Cause(ctx)
}

func (c *crew) stop() {
	c.cancel()
	c.Wait()
}

// pool is connections that are handed out in turn.
type pool struct {
	all  []driver.Client
	turn atomic.Uint64
}

func (r *run) connect(ctx context.Context, n int) (*pool, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	p := &pool{}
	for range n {
		c, err := r.target.Connect(ctx)
		if err != nil {
			p.close()
			return nil, fmt.Errorf("connect to %s: %w", r.result.System.Name, err)
		}
		p.all = append(p.all, c)
	}
	return p, nil
}

func (p *pool) next() driver.Client { return p.all[p.turn.Add(1)%uint64(len(p.all))] }

func (p *pool) close() {
	for _, c := range p.all {
		_ = c.Close() // nothing is left that it could lose
	}
}
