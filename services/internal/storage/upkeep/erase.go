package upkeep

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/wal"
)

// An erasure begins at most eraseRest + eraseEvery after a shard was forgotten.
const (
	eraseEvery = 10 * time.Second
	eraseRest  = 30 * time.Second // after an erasure, which reads all log files
)

// Eraser removes deleted records from the log files and from the disk cache.
type Eraser struct {
	opts     EraserOptions
	wanted   atomic.Uint64 // counts the requests to erase the log files
	whole    atomic.Bool   // one of them is about more than forgotten shards
	failures prometheus.Counter
}

// EraserOptions configure an [Eraser]. All fields are required.
type EraserOptions struct {
	Host    Host
	Log     *wal.Log
	Catalog *catalog.Catalog
	Store   *tiering.Store
	Metrics prometheus.Registerer
}

// NewEraser returns an eraser that accepts requests before it is started.
func NewEraser(opts EraserOptions) *Eraser {
	e := &Eraser{opts: opts, failures: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_erase_failures_total", Help: "Attempts to erase deleted records from the log or the disk cache that failed and are tried again.",
	})}
	opts.Metrics.MustRegister(e.failures)
	return e
}

// Run erases until ctx ends.
func (e *Eraser) Run(ctx context.Context) error { return job.RunAll(ctx, e.eraseLog, e.eraseCache) }

// Request notes that the log files hold the records of a forgotten shard.
func (e *Eraser) Request() { e.wanted.Add(1) }

// RequestWhole asks to overwrite everything that the log does not need, such as corrupt entries.
func (e *Eraser) RequestWhole() {
	e.whole.Store(true)
	e.Request()
}

// eraseLog overwrites the records of forgotten shards in the log files. That includes shards
// that moved away or hibernate: this broker will not hear when they are deleted. Nothing
// stores whether an erasure is pending, so every start of a used directory has one.
func (e *Eraser) eraseLog(ctx context.Context) error {
	if id := e.opts.Log.Identity(); id.Kept || !id.Predecessor.IsZero() {
		e.wanted.Add(1)
	}
	var erased uint64
	var next time.Duration
	return job.Periodic{
		Name: job.Erasure, Delay: eraseEvery, Next: func() time.Duration { return next },
		Pass: func(ctx context.Context) error {
			next = eraseEvery
			wanted := e.wanted.Load()
			if wanted == erased {
				return nil
			}
			erase, whole := e.opts.Log.EraseForgotten, e.whole.Swap(false)
			if whole {
				erase = e.opts.Log.Erase
			}
			if err := erase(ctx, e.opts.Host.Capture); err != nil {
				e.whole.CompareAndSwap(false, whole)
				return e.failed(ctx, "log", err)
			}
			erased = wanted
			next += eraseRest
			return nil
		},
	}.Run(ctx)
}

func (e *Eraser) failed(ctx context.Context, where string, err error) error {
	if ctx.Err() != nil || e.opts.Host.Stopping() {
		return job.ErrAgain
	}
	e.failures.Inc()
	return fmt.Errorf("erasing deleted records from the %s: %w", where, err)
}
