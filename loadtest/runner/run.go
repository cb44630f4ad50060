package runner

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/loadtest/runner/driver"
	"github.com/varve-io/varve/loadtest/runner/verify"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// Options are what a caller adds to a workload. The zero value is good.
type Options struct {
	// Progress is told how far the run is, a few times a second and one call at a time.
	Progress func(Status)
	// Keep leaves the streams in place.
	Keep bool
	// BeforeVerify is called when the producers have ended. The read-back that follows has
	// connections of its own, so this is the place to kill and restart servers.
	BeforeVerify func(context.Context, []driver.Stream) error
}

// Run runs a workload on streams of its own, whose names no other run has.
//
// An error says that the run broke off; unless the workload is invalid, the result then tells
// how far it came. A system that loses records is no error: see [Result.Verdict].
func Run(ctx context.Context, target driver.Target, w workload.Workload, o Options) (*Result, error) {
	w, err := w.Resolve()
	if err != nil {
		return nil, err
	}
	if _, can := target.(driver.Injector); len(w.Faults) > 0 && !can {
		return nil, fmt.Errorf("workload %s has faults, which need a cluster that the runner starts: %w", w.Name, errors.ErrUnsupported)
	}
	r := newRun(target, w, o)
	if err = r.play(ctx); err != nil {
		r.unproven("the run broke off: %v", err)
	}
	if !o.Keep {
		r.deleteStreams(ctx)
	}
	return r.finish(), err
}

// run is one run of a workload.
type run struct {
	workload.Workload
	clock
	target  driver.Target
	options Options
	loads   []*load
	streams []*stream // of all loads
	clients *pool
	contest *contest // nil if there is none

	steps atomic.Uint64 // progress of the phase, where no load counts it

	mu     sync.Mutex
	result Result
}

func newRun(target driver.Target, w workload.Workload, o Options) *run {
	r := &run{Workload: w, clock: clock{time.Now()}, target: target, options: o}
	r.result = Result{
		Workload: w, System: target.Describe(), Began: r.began.UTC(),
		Machine: fmt.Sprintf("%s/%s, %d cores", runtime.GOOS, runtime.GOARCH, runtime.NumCPU()),
	}
	if _, started := target.(driver.System); !started {
		r.result.Workload.Cluster = workload.Cluster{} // it says nothing of what was measured
	}
	id, producers := rand.Uint32(), uint32(0)
	for _, spec := range w.Loads {
		l := newLoad(spec, w.Seed)
		for i := range l.Streams {
			s := &stream{load: l, producers: make([]*producer, l.Producers), consumers: make([]consumer, l.Consumers), scanners: make([]counter, l.Scanners)}
			s.Name, s.Shards = fmt.Sprintf("%08x-%s-%d", id, l.Name, i+1), l.Shards
			s.Run, s.First, s.Ledgers = id, producers, make([]verify.Ledger, 1+l.Producers)
			if w.History {
				s.history = &history{stream: s}
			}
			producers += uint32(len(s.Ledgers))
			l.streams = append(l.streams, s)
		}
		r.loads, r.streams = append(r.loads, l), append(r.streams, l.streams...)
	}
	return r
}

// play goes through the phases. No client is left when it returns.
func (r *run) play(ctx context.Context) (err error) {
	if r.clients, err = r.connect(ctx, r.Connections); err != nil {
		return err
	}
	defer r.clients.close()
	if _, can := r.clients.all[0].(driver.Tailer); r.History && !can {
		return fmt.Errorf("a history needs to ask %s for tails: %w", r.result.System.Name, errors.ErrUnsupported)
	}
	if err := r.createStreams(ctx); err != nil {
		return err
	}
	if err := r.preload(ctx); err != nil {
		return err
	}
	consumers := newCrew(ctx)
	defer consumers.stop()
	defer r.closeProducers()
	if err := r.openClients(ctx, consumers); err != nil {
		return err
	}
	// What stalls may have lost something, and the read-back tells what.
	stalled := r.drive(ctx)
	if stalled != nil && !errors.Is(stalled, ErrStalled) {
		return stalled
	}
	r.closeProducers()
	return errors.Join(stalled, r.verify(ctx, consumers))
}

func (r *run) finish() *Result {
	for _, s := range r.streams {
		r.found(s.Outcomes())
	}
	if r.History {
		r.result.History = r.checkHistory()
	}
	for _, l := range r.loads {
		figures := l.result(r.Duration > 0)
		r.result.Loads = append(r.result.Loads, figures)
		if n := l.stray.Load(); n > 0 {
			r.unproven("%s: the driver gave %d answers for records that awaited none", l.Name, n)
		}
		if l.failure != nil {
			r.warn("%s: records that were not acknowledged are in no ack latency; the first: %v", l.Name, l.failure)
		}
		if figures.Missed > 0 {
			r.warn("%s: %d records were due and never sent, so latencies are worse than shown", l.Name, figures.Missed)
		}
		if got := figures.Appended.RecordsPerSecond; got < 0.95*l.Rate && r.result.Seconds > 0 {
			r.warn("%s: %.0f records a second were acknowledged, of %.0f that were due", l.Name, got, l.Rate)
		}
	}
	result := r.result // which keeps nothing else of the run alive
	return &result
}

func (r *run) found(v verify.Verdict) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Verdict.Add(v)
}

func (r *run) unproven(format string, args ...any) {
	r.found(verify.Verdict{Unproven: []string{fmt.Sprintf(format, args...)}})
}

func (r *run) warn(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Warnings = append(r.result.Warnings, fmt.Sprintf(format, args...))
}
