package repack

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
)

// The thresholds count the uploaded packs that no root has indexed.
const (
	backlogRound = 512    // a round is requested
	backlogAlarm = 4096   // an alarm is raised
	backlogLimit = 16_384 // small tails get segments of their own

	// countEvery is after how many of its own uploads a broker counts the waiting packs.
	countEvery = 128
)

// backlog measures how far the compactor is behind. Every broker that uploads packs does so itself,
// because a compactor that is absent or stuck reports nothing.
type backlog struct {
	opts    Options
	report  *reporter
	uploads atomic.Uint64
	waiting atomic.Int64 // at the last count
	wake    chan struct{}
}

func newBacklog(opts Options, report *reporter) *backlog {
	return &backlog{opts: opts, report: report, wake: make(chan struct{}, 1)}
}

// uploaded counts an upload, and returns how many there have been.
func (b *backlog) uploaded() uint64 {
	n := b.uploads.Add(1)
	if n%countEvery == 0 {
		job.Notify(b.wake)
	}
	return n
}

// run counts when it is woken. While there is a backlog it also counts by the clock, because the
// uploads may have stopped.
func (b *backlog) run(ctx context.Context) error {
	return job.Periodic{
		Name: job.Compactor, Delay: job.UntilWoken, Wake: b.wake, Quiet: true,
		Backlog: func() int { return int(b.waiting.Load()) },
		Next: func() time.Duration {
			if b.waiting.Load() >= backlogRound {
				return b.opts.Interval / pollsPerRound
			}
			return 0
		},
		Pass: func(ctx context.Context) error {
			err := b.count(ctx)
			if err != nil && ctx.Err() == nil {
				b.report.failed(opBacklog, err)
			}
			return err
		},
	}.Run(ctx)
}

func (b *backlog) count(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	n, err := b.opts.Store.PackIndex().WaitingPacks(ctx)
	if err != nil {
		return err
	}
	b.waiting.Store(int64(n))
	b.report.waiting.Set(float64(n))
	problem := ""
	if n >= backlogAlarm {
		problem = fmt.Sprintf("%d packs wait for the compactor, so reads of small streams are slow, and from %d on each stream is archived in objects of its own: check the log of the controller", n, backlogLimit)
	}
	b.report.set(topicBacklog, problem)
	if n >= backlogRound {
		return b.opts.Catalog.Packs().RequestRound(ctx)
	}
	return nil
}
