package upkeep

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/run"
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
	Group   *run.Group
	Logger  *slog.Logger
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

// Start runs the eraser in its group.
func (e *Eraser) Start() {
	e.opts.Group.Go("erase log", e.eraseLog)
	e.opts.Group.Go("erase cache", e.eraseCache)
}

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
	for job.Sleep(ctx, eraseEvery); ctx.Err() == nil; job.Sleep(ctx, eraseEvery) {
		wanted := e.wanted.Load()
		if wanted == erased {
			continue
		}
		erase, whole := e.opts.Log.EraseForgotten, e.whole.Swap(false)
		if whole {
			erase = e.opts.Log.Erase
		}
		if err := erase(ctx, e.opts.Host.Capture); err != nil {
			e.whole.CompareAndSwap(false, whole)
			e.eraseFailed(ctx, "log", err)
			continue
		}
		erased = wanted
		job.Sleep(ctx, eraseRest)
	}
	return nil
}

// eraseCache removes deleted streams from the disk cache. Any broker may have read a
// stream from the bucket, so the cache is compared with the catalog's list of streams.
func (e *Eraser) eraseCache(ctx context.Context) error {
	var (
		pruner  = e.opts.Store.CachePruner()
		changed atomic.Bool // streams were created, changed or deleted since the last listing
		watch   sync.Once   // only once there is something in the cache
	)
	list := func(keep func(meta.StreamName, meta.Incarnation)) error {
		listing, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		at, err := e.opts.Catalog.Revision(listing)
		if err != nil {
			return err
		}
		watch.Do(func() {
			e.opts.Group.Go("streams", func(ctx context.Context) error { return e.watchStreams(ctx, at, &changed) })
		})
		for s, err := range e.opts.Catalog.EachStream(listing, at) {
			if err != nil {
				return err
			}
			keep(s.Stream.Name, s.Stream.Incarnation)
		}
		return nil
	}
	for job.Sleep(ctx, 2*eraseEvery); ctx.Err() == nil; job.Sleep(ctx, 2*eraseEvery) {
		if err := pruner.Prune(changed.Swap(false), list); err != nil {
			changed.Store(true)
			e.eraseFailed(ctx, "disk cache", err)
		}
	}
	return nil
}

// watchStreams sets a flag whenever the list of streams may have changed after a revision.
func (e *Eraser) watchStreams(ctx context.Context, seen catalog.Revision, changed *atomic.Bool) error {
	for ; ctx.Err() == nil; job.Sleep(ctx, time.Second) {
		if at, err := e.opts.Catalog.Changed(ctx, catalog.AreaStreams, seen); err == nil {
			// Changes during the pause are reported by the next call, all at once.
			if seen, err = e.opts.Catalog.Revision(ctx); err != nil {
				seen = at
			}
		}
		changed.Store(true)
	}
	return nil
}

func (e *Eraser) eraseFailed(ctx context.Context, where string, err error) {
	if ctx.Err() == nil && !e.opts.Host.Stopping() {
		e.failures.Inc()
		e.opts.Logger.Warn("erasing deleted records failed; trying again", "from", where, "error", err)
	}
}
