package repack

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// Options configure a [Compactor]. The fields up to Logger are required.
type Options struct {
	Catalog *catalog.Catalog
	Store   *tiering.Store
	// Elected reports whether this broker is to run the rounds.
	Elected func(context.Context) (bool, error)
	// Pins returns the marks that the given snapshots name of some streams. Without streams, it checks that
	// the snapshots can be read. An error that is [ErrWait] is no fault.
	Pins     func(context.Context, []catalog.SnapshotRow, []meta.StreamName) (map[meta.ShardID][]plan.Pin, error)
	Interval time.Duration    // between two rounds
	Now      func() time.Time // the wall clock, for the ages of packs and purges
	Logger   *slog.Logger

	Defaults catalog.StreamConfig // the server's settings for streams
	Limits   plan.Limits
	Metrics  prometheus.Registerer
	// KeepStates, if set, returns how long ago a pack may have been replaced for a restore to still need its states.
	KeepStates func() time.Duration
}

// ErrWait says that the snapshots cannot be read for an ordinary reason that will pass.
var ErrWait = meta.Errorf(meta.ErrUnavailable, "a snapshot is being taken or deleted")

const (
	// catalogTimeout bounds a few requests to the catalog.
	catalogTimeout = 15 * time.Second
	// roundTimeout bounds a round, whose uploads would otherwise outlast an outage of the bucket.
	roundTimeout = time.Hour
	// firstPause is the least time between two rounds, and the first pause after a failure.
	firstPause = 5 * time.Second
	// pollsPerRound is how often in an interval a broker asks whether it is elected.
	pollsPerRound = 10
	// parallel is how many small requests run at once.
	parallel = 64
	// tombstoneTimeout bounds the few requests for a tombstone, each of which may take seconds.
	tombstoneTimeout = time.Minute
)

// Compactor is one broker's part in the compaction of packs. It is safe for concurrent use.
type Compactor struct {
	opts     Options
	sizes    sizes
	seed     maphash.Seed // for the tables of purges
	report   *reporter
	backlog  *backlog
	hadPacks bool // the generation had its level marker when the broker started

	wanted chan struct{} // a round has been requested
	look   chan struct{} // the schedule may have changed

	// unhurried is the number of indexed slices after the last round, or 0 while a purge that overrides snapshots is open.
	unhurried atomic.Int64

	turn chan struct{} // held during a round or a pass of deletes; it guards memory
	memory
}

// memory is what a compactor knows from its earlier rounds. Losing it only costs requests.
type memory struct {
	named catalog.PackRoot // the catalog's root, as last seen
	root  *pack.Root       // that root, known to be published

	settled  settled
	audited  time.Time // when a round last looked at everything again
	contents partContents
	damaged  damage
	purges   purges
	deletes  deletes
}

// New returns a compactor. It does nothing until [Compactor.Run] is called.
func New(opts Options) *Compactor {
	c := &Compactor{opts: opts, wanted: make(chan struct{}, 1), look: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
	c.sizes, c.seed = defaultSizes(), maphash.MakeSeed()
	c.hadPacks = opts.Store.Ownership().HasPacks()
	c.report = newReporter(opts)
	c.backlog = newBacklog(opts, c.report)
	return c
}

// Run takes part in the compaction until ctx ends. Work that fails is tried again, so it returns nil.
func (c *Compactor) Run(ctx context.Context) error {
	s := schedule{interval: c.opts.Interval}
	if !c.hadPacks { // Otherwise the last process may have left a purge, so a round is due at once.
		s.succeeded(time.Now())
	}
	var next time.Time
	steps := job.Periodic{
		Name: job.Compactor, Patience: 2 * roundTimeout, Quiet: true,
		Pass: func(ctx context.Context) (err error) {
			next, err = c.step(ctx, &s)
			return err
		},
		Next: func() time.Duration {
			poll := c.opts.Interval / pollsPerRound
			if next.IsZero() {
				return poll
			}
			return max(min(poll, time.Until(next)), 1)
		},
		Await: func(ctx context.Context) error {
			select {
			case <-c.look:
			case <-c.wanted:
				s.request()
			case <-ctx.Done():
			}
			return nil
		},
	}
	return job.RunAll(ctx, steps.Run, c.backlog.run, c.watch)
}

// step does what is due, and returns when more will be. That is zero if it is not known.
func (c *Compactor) step(ctx context.Context, s *schedule) (time.Time, error) {
	defer job.Begin(ctx, job.Compactor)()
	asking, cancel := context.WithTimeout(ctx, catalogTimeout)
	root, err := c.catalogRoot(asking)
	elected := false
	if err == nil && !root.IsZero() && !c.opts.Store.Ownership().HasPacks() {
		_ = c.opts.Store.Ownership().PutMarker(asking) // It may be lost. The next step tries again.
	}
	if err == nil && !root.IsZero() {
		elected, err = c.opts.Elected(asking)
	}
	cancel()
	switch {
	case err != nil:
		return time.Now().Add(firstPause), err // The broker reports an unreachable catalog elsewhere.
	case root.IsZero():
		s.succeeded(time.Now()) // The first packs can wait for an interval.
		return time.Time{}, nil
	case !elected:
		*s = schedule{interval: s.interval} // A successor begins at once.
		c.resign(ctx)
		return time.Time{}, nil
	}
	var result error
	if s.failed {
		result = job.ErrAgain // A step between two failed rounds is no success.
	}
	if !time.Now().Before(s.due()) {
		again, behind, err := c.runRound(ctx, false)
		result = err
		s.failed = err != nil
		if err != nil || again {
			s.retry(time.Now())
		} else {
			s.succeeded(time.Now())
			s.rest(c.unhurried.Load())
		}
		if behind {
			s.request()
		}
	}
	next := s.due()
	if due := c.reclaim(ctx); !due.IsZero() && due.Before(next) {
		next = due
	}
	return next, result
}

// catalogRoot returns the catalog's root. A leader publishes the first root without the catalog, so
// the first broker that sees the level marker enters it there.
func (c *Compactor) catalogRoot(ctx context.Context) (catalog.PackRoot, error) {
	root, err := c.opts.Catalog.Packs().Root(ctx)
	if err != nil || !root.IsZero() || !c.opts.Store.Ownership().HasPacks() {
		return root, err
	}
	if err := c.opts.Catalog.Packs().InitRoot(ctx, c.opts.Store.Ownership().Generation(), 1); err != nil {
		return root, err
	}
	return c.opts.Catalog.Packs().Root(ctx)
}

// watch passes on the requests for a round that any broker writes to the catalog.
func (c *Compactor) watch(ctx context.Context) error {
	var seen meta.Revision
	for ctx.Err() == nil {
		at, requested, err := c.opts.Catalog.Packs().AwaitRequest(ctx, seen)
		if requested {
			job.Notify(c.wanted)
		}
		if seen = at; err != nil {
			job.Sleep(ctx, time.Second)
		}
	}
	return nil
}

// resign forgets the state and the problems of a compactor that another broker has replaced.
func (c *Compactor) resign(ctx context.Context) {
	if c.takeTurn(ctx) != nil {
		return
	}
	defer c.endTurn()
	c.memory = memory{}
	c.report.resign()
}

// Round runs one round now, whether or not this broker is elected. It reads the whole index, even
// if nothing seems to have changed. The objects that it replaces are deleted after the grace.
// Further rounds follow if one cannot index all waiting packs.
func (c *Compactor) Round(ctx context.Context) error {
	defer job.Notify(c.look)
	if _, err := c.catalogRoot(ctx); err != nil {
		return err
	}
	for {
		if _, behind, err := c.runRound(ctx, true); !behind {
			return err
		}
	}
}

// runRound runs a round and reports its outcome. Again says that it has left urgent work, and behind
// that it has succeeded without indexing all packs.
func (c *Compactor) runRound(ctx context.Context, whole bool) (again, behind bool, err error) {
	if err := c.takeTurn(ctx); err != nil {
		return false, false, err
	}
	defer c.endTurn()
	running, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	began := time.Now()
	r := &round{Compactor: c, whole: whole, retired: map[pack.Key]bool{}, awaited: map[pack.Key]bool{}}
	r.reduced, r.repaired = map[place]pack.Entry{}, map[place]bool{}
	if err = r.run(running); err != nil {
		c.settled = settled{}
	}
	c.unhurried.Store(r.unhurriedSlices())
	if !errors.Is(ctx.Err(), context.Canceled) {
		c.report.roundEnded(began, err)
	}
	return r.again, r.behind && err == nil, err
}

func (r *round) unhurriedSlices() (slices int64) {
	if r.root == nil || r.notes.whole {
		return 0
	}
	for _, ref := range r.root.Packs {
		slices += int64(ref.Slices)
	}
	return slices
}

func (c *Compactor) takeTurn(ctx context.Context) error {
	select {
	case c.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return meta.Errorf(meta.ErrUnavailable, "wait for the running round of the compactor: %w", context.Cause(ctx))
	}
}

func (c *Compactor) endTurn() { <-c.turn }

// Uploaded says that this broker has uploaded a pack.
func (c *Compactor) Uploaded() {
	if c.backlog.uploaded() == 1 {
		job.Notify(c.look) // The catalog may not name the first root yet.
	}
}

// Backlogged reports whether so many packs wait for the compactor that small tails should get
// segments of their own.
func (c *Compactor) Backlogged() bool { return c.backlog.waiting.Load() >= backlogLimit }

// Problems lists what needs an operator.
func (c *Compactor) Problems() []problem.Problem { return c.report.problems() }

// Purge hands the purge of a deleted incarnation to the compactor, if the cluster has packs.
func (c *Compactor) Purge(ctx context.Context, p catalog.Purge) error {
	root, err := c.catalogRoot(ctx)
	if err != nil || root.IsZero() {
		return err
	}
	return c.opts.Catalog.PackPurges().Note(ctx, p)
}

// forEach calls f for 0 to n-1, up to limit at once. The error says that ctx has ended, and then
// the results of f cannot be trusted.
func forEach(ctx context.Context, limit, n int, f func(i int)) error {
	var group errgroup.Group
	group.SetLimit(limit)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		group.Go(func() error {
			f(i)
			return nil
		})
	}
	_ = group.Wait() // No task returns an error.
	return context.Cause(ctx)
}

// forEachDownload is forEach for calls that each hold size(i) bytes, within the store's memory for read-ahead.
func forEachDownload(ctx context.Context, store *tiering.Store, n int, size func(i int) int64, f func(i int)) error {
	numbers := func(yield func(int) bool) {
		for i := 0; i < n && ctx.Err() == nil && yield(i); i++ {
		}
	}
	bytes := func(i int) int64 { return max(size(i), 0) }
	for range tiering.Scan(ctx, store, numbers, bytes, func(_ context.Context, i int) (int, error) { f(i); return i, nil }) {
	}
	return context.Cause(ctx)
}
