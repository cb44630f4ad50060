package journal

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

const (
	// saveTimeout is how long a client's call waits for the bucket.
	saveTimeout = 5 * time.Second
	// Changes for which no client waits are collected for gatherFor. After a burst of entries, they
	// get one in every entryEvery.
	gatherFor, entryEvery, entryBurst = 200 * time.Millisecond, 30 * time.Second, 10
	retryAfter                        = 2 * time.Second
	// problemAfter is for how long writes must have failed before the status says so.
	problemAfter = 30 * time.Second
	// A checkpoint follows minEntries entries, and one more for every rowsPerEntry of its rows.
	minEntries, rowsPerEntry = 100, 500
)

// Options configure a [Writer]. All fields are required.
type Options struct {
	Catalog *catalog.Catalog
	Store   *tiering.Store
	// Elected reports whether this broker is to write the entries for which no client waits.
	Elected  func(context.Context) (bool, error)
	Replicas int           // how many replicas a shard has if there are enough brokers
	Interval time.Duration // the longest time between two looks at the catalog
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
}

// Writer is one broker's part in writing the journal. It is safe for concurrent use.
type Writer struct {
	opts     Options
	saving   chan struct{} // holds a token during a save
	failure  atomic.Pointer[failure]
	failures prometheus.Counter
	progress chan struct{} // holds a token until RunProgress has seen it

	// Only Run uses the rest.
	counted       bool      // the catalog has the number of replicas
	seen, trimmed trimPoint // the newest, and the last at which old entries were deleted
	seenAt        time.Time
}

type failure struct {
	since time.Time
	err   error
}

type trimPoint struct {
	checkpoint meta.Revision
	inherited  uint32
}

// New returns a writer.
func New(opts Options) *Writer {
	w := &Writer{opts: opts, saving: make(chan struct{}, 1), failures: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_journal_failures_total", Help: "Attempts to write changed settings to the bucket that failed and are repeated.",
	})}
	w.progress = make(chan struct{}, 1)
	opts.Metrics.MustRegister(w.failures)
	return w
}

// WithSaveTimeout bounds the time for which a client's call waits until its change is in the bucket.
func WithSaveTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := saveTimeout
	if deadline, ok := ctx.Deadline(); ok { // The change is made, and the client must still learn that.
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// Save writes the changes that preceded the call. It reports false if
// they have not reached the bucket in time. They are then written in the background.
func (w *Writer) Save(ctx context.Context) bool {
	ctx, cancel := WithSaveTimeout(ctx)
	defer cancel()
	select {
	case w.saving <- struct{}{}:
		defer func() { <-w.saving }()
		return write(ctx, w.opts.Catalog, w.opts.Store, false) == nil
	case <-ctx.Done():
		return false
	}
}

// Problem describes a lasting failure to write the journal, or is empty.
func (w *Writer) Problem() string {
	f := w.failure.Load()
	if f == nil || time.Since(f.since) < problemAfter {
		return ""
	}
	return fmt.Sprintf("changed settings have not reached the bucket, so a restore would use older ones: %v", f.err)
}

// Run writes pending changes and checkpoints, and deletes old entries, until ctx ends.
func (w *Writer) Run(ctx context.Context) error {
	pace := rate.NewLimiter(rate.Every(entryEvery), entryBurst)
	var read meta.Revision
	var awaited, again bool
	return job.Periodic{
		Name: job.Journal, Retry: job.Constant(retryAfter), Quiet: true,
		Pass: func(ctx context.Context) (err error) {
			if awaited {
				awaited = false
				w.gather(ctx, pace)
			}
			if read, err = w.opts.Catalog.Revision(ctx); err != nil {
				return err
			}
			again, err = w.step(ctx)
			return err
		},
		Next: func() time.Duration {
			if again {
				return retryAfter
			}
			return w.opts.Interval
		},
		Await: func(ctx context.Context) error {
			if again {
				<-ctx.Done()
				return nil
			}
			awaited = true
			_, err := w.opts.Catalog.Changed(ctx, catalog.AreaJournal, read)
			return err
		},
	}.Run(ctx)
}

// gather waits for further changes, so that they share an entry.
func (w *Writer) gather(ctx context.Context, pace *rate.Limiter) {
	job.Sleep(ctx, gatherFor)
	if _, behind, _ := w.opts.Catalog.Journal().Head(ctx); behind {
		job.Sleep(ctx, pace.Reserve().Delay())
	}
}

// step does what is due. Again says that work is left for whichever broker is elected.
func (w *Writer) step(ctx context.Context) (again bool, err error) {
	defer job.Begin(ctx, job.Journal)()
	cat := w.opts.Catalog
	if err := w.countReplicas(ctx); err != nil {
		return false, err
	}
	head, behind, err := cat.Journal().Head(ctx)
	if err != nil {
		return false, err
	}
	checkpoint := head.Checkpoint == 0 || head.Entries >= minEntries+head.Rows/rowsPerEntry
	elected, err := w.opts.Elected(ctx)
	if err != nil || !elected {
		w.failure.Store(nil)
		return behind || checkpoint, err
	}
	if checkpoint {
		err = cat.PurgedNames().Forget(ctx)
	}
	if err == nil && (behind || checkpoint) {
		err = write(ctx, cat, w.opts.Store, checkpoint)
	}
	if ctx.Err() == nil {
		w.noteResult(err)
	}
	if err == nil && !checkpoint && w.trim(ctx, head.Checkpoint) != nil {
		w.failures.Inc() // It can wait for the next step.
	}
	return false, err
}

func (w *Writer) noteResult(err error) {
	if err == nil {
		w.failure.Store(nil)
		return
	}
	w.failures.Inc()
	since := time.Now()
	if f := w.failure.Load(); f != nil {
		since = f.since
	} else {
		w.opts.Logger.Warn("changed settings could not be written to the bucket; trying again", "error", err)
	}
	w.failure.Store(&failure{since, err})
}

// countReplicas runs once in each process, because only a new broker can raise the number.
func (w *Writer) countReplicas(ctx context.Context) error {
	if w.counted {
		return nil
	}
	running, err := w.opts.Catalog.Brokers().List(ctx)
	if err != nil {
		return err
	}
	absent, err := w.opts.Catalog.Features().AbsentBrokers(ctx)
	if err == nil {
		err = w.opts.Catalog.Restore().RaiseReplicas(ctx, uint64(max(1, min(w.opts.Replicas, len(running)+len(absent)))))
	}
	w.counted = err == nil
	return err
}

// trim deletes old entries once it has known the checkpoint for the grace.
func (w *Writer) trim(ctx context.Context, checkpoint meta.Revision) error {
	inherited, err := w.opts.Catalog.Restore().Inherited(ctx)
	if err != nil {
		return err
	}
	if w.seen == w.trimmed {
		w.seen, w.seenAt = trimPoint{checkpoint, inherited.Generation()}, time.Now()
	}
	if w.seen == w.trimmed || time.Since(w.seenAt) < w.opts.Store.Grace() {
		return nil
	}
	sound, err := trim(ctx, w.opts.Store, w.seen.checkpoint, w.seen.inherited)
	if err == nil && !sound {
		err = Checkpoint(ctx, w.opts.Catalog, w.opts.Store)
	}
	if err == nil {
		w.trimmed = w.seen
	}
	return err
}
