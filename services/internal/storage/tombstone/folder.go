package tombstone

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// A fold runs once in quietPeriod, or in busyPeriod if the catalog has busyRows tombstones. It removes only
	// the rows that the previous fold could have seen.
	quietPeriod, busyPeriod = 24 * time.Hour, 10 * time.Minute
	busyRows                = 1000

	// A fold reads all rows. Each old one that it has to keep, usually for a snapshot, adds restPerRow to the busy period,
	// up to maxBusyPeriod.
	restPerRow, maxBusyPeriod = 2 * time.Millisecond, 3 * time.Hour

	foldTimeout = time.Hour
)

// Options configure a [Folder]. All fields but Period are required.
type Options struct {
	Catalog *catalog.Catalog
	Store   *tiering.Store
	// Elected reports whether this broker is the controller.
	Elected func(context.Context) (bool, error)
	// Now returns the time, or the reason why the clock is in doubt.
	Now      func() (meta.Micros, error)
	Interval time.Duration // Between two looks at the catalog.
	Period   time.Duration // Unless it is 0, it replaces the time between two folds.
	Logger   *slog.Logger
	Metrics  prometheus.Registerer
}

// Folder is one broker's part in folding tombstones.
type Folder struct {
	opts              Options
	dropped, failures prometheus.Counter

	// merged says since when a folded file has the tombstones of an object. After a restart, the object is merged again.
	merged map[string]time.Time
	// unfinished says that the last fold has failed, or has left objects for the next one.
	unfinished bool
	// kept is the number of old rows that the last fold could not remove.
	kept int
}

// NewFolder returns a folder. It does nothing until [Folder.Run] is called.
func NewFolder(opts Options) *Folder {
	f := &Folder{
		opts: opts, merged: map[string]time.Time{},
		dropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_tombstones_folded_total", Help: "Tombstones that this broker has moved from the catalog to the bucket.",
		}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_tombstone_fold_failures_total", Help: "Attempts to fold tombstones that failed and are repeated.",
		}),
	}
	opts.Metrics.MustRegister(f.dropped, f.failures)
	return f
}

// Run works until ctx ends. Work that fails is tried again, so it returns nil.
func (f *Folder) Run(ctx context.Context) error {
	return job.Periodic{
		Name: job.Tombstones, Delay: f.opts.Interval, Every: f.opts.Interval, Patience: 2 * foldTimeout,
		Pass: func(ctx context.Context) error {
			err := f.step(ctx)
			if err == nil || ctx.Err() != nil {
				return nil
			}
			f.failures.Inc()
			return fmt.Errorf("folding old tombstones: %w", err)
		},
	}.Run(ctx)
}

func (f *Folder) step(ctx context.Context) error {
	defer job.Begin(ctx, job.Collector)()
	ctx, cancel := context.WithTimeout(ctx, foldTimeout)
	defer cancel()
	err := f.removeMerged(ctx)
	if last, now, due := f.begin(ctx); due {
		f.unfinished = false
		if failure := (&fold{Folder: f}).run(ctx, last.Revision, now); failure != nil {
			f.unfinished, err = true, failure
		}
	}
	return err
}

// begin records the start of a fold if one is due. The broker reports an unreachable catalog and a doubtful clock elsewhere.
func (f *Folder) begin(ctx context.Context) (last catalog.FoldStart, now meta.Micros, due bool) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	cat := f.opts.Catalog
	if elected, _ := f.opts.Elected(ctx); !elected {
		return last, 0, false
	}
	rows, _, err := cat.Tombstones().ListAll(ctx, meta.StreamName{}, busyRows)
	if err != nil || len(rows) == 0 && !f.unfinished {
		return last, 0, false
	}
	var start catalog.FoldStart
	if last, err = cat.Tombstones().LastFold(ctx); err == nil {
		start.Time, err = f.opts.Now()
	}
	if err != nil || start.Time.Time().Sub(last.Time.Time()).Abs() < f.period(len(rows)) {
		return last, 0, false
	}
	if start.Revision, err = cat.Revision(ctx); err == nil {
		err = cat.Tombstones().BeginFold(ctx, start)
	}
	return last, start.Time, err == nil && last.Time != 0
}

func (f *Folder) period(rows int) time.Duration {
	switch {
	case f.opts.Period != 0:
		return f.opts.Period
	case f.unfinished:
		return busyPeriod
	case rows >= busyRows:
		return min(busyPeriod+time.Duration(f.kept)*restPerRow, maxBusyPeriod)
	}
	return quietPeriod
}

// removeMerged deletes the merged objects whose grace is over.
func (f *Folder) removeMerged(ctx context.Context) error {
	var keys []string
	for key, since := range f.merged {
		if time.Since(since) >= f.opts.Store.Grace() {
			keys, f.merged[key] = append(keys, key), time.Now() // A failure waits for another grace.
		}
	}
	if err := remove(ctx, f.opts.Store, keys); err != nil {
		return err
	}
	for _, key := range keys {
		delete(f.merged, key)
	}
	return nil
}

func remove(ctx context.Context, store *tiering.Store, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	failed, err := store.Remove(ctx, keys)
	if err == nil && len(failed) > 0 {
		err = &bucket.DeleteError{Failed: failed}
	}
	return err
}
