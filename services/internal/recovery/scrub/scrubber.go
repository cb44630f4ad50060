package scrub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/storage/repack"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// Options configure a [Scrubber]. All fields are required.
type Options struct {
	Catalog   *catalog.Catalog
	Store     *tiering.Store
	Snapshots *snapshot.Service
	// Elected reports whether this broker is the controller.
	Elected func(context.Context) (bool, error)
	// Leader says whether this broker, or another running one, leads a shard.
	Leader func(catalog.ShardRow) (self, other bool)
	// MendShard examines a noted shard, and updates the note.
	MendShard func(context.Context, catalog.Damage) error
	Interval  time.Duration
	Scratch   string // See [planner.Options.Scratch].
	Logger    *slog.Logger
	Metrics   prometheus.Registerer
}

const (
	// settle is the least time between two passes, and firstRetry the first pause after a failure.
	settle, firstRetry = 200 * time.Millisecond, 2 * time.Second
	// stepTimeout bounds a few requests, and passTimeout the time without progress on one shard or snapshot.
	stepTimeout, passTimeout = 15 * time.Second, time.Hour
	// reportAgain is for how long further reports of the same object are dropped.
	reportAgain = 10 * time.Second
	// parallelShards is how many shards are examined at once, and lostPerPass how many known losses in a pass.
	parallelShards, lostPerPass = 16, 64
	// patience is how long a pass may take, or fail, before the job counts as stalled.
	patience = 24 * time.Hour
)

// Scrubber is one broker's part in the checks and repairs.
type Scrubber struct {
	opts     Options
	failures prometheus.Counter
	verified prometheus.Gauge
	failing  prometheus.Gauge

	rechecked time.Time // when the known losses of shards were last examined; owned by mendShards
	verifier            // owned by checkCluster
}

// New returns a scrubber. It does nothing until [Scrubber.Run] is called.
func New(opts Options) *Scrubber {
	s := &Scrubber{
		opts: opts,
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "varve_scrub_failures_total", Help: "Checks and automatic repairs of the bucket that failed and are tried again.",
		}),
		verified: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "varve_backup_verified_timestamp_seconds", Help: "When the newest snapshot that passed its verification was taken, or 0.",
		}),
		failing: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "varve_backup_verification_failing", Help: "1 if a restore of the newest snapshot would lose data, and otherwise 0.",
		}),
	}
	opts.Metrics.MustRegister(s.failures, s.verified, s.failing)
	return s
}

// Run works until ctx ends. Work that fails is tried again, so it returns nil.
func (s *Scrubber) Run(ctx context.Context) error {
	return job.RunAll(ctx, s.noteReports,
		s.repeat(s.mendShards, catalog.AreaDamage),
		s.repeat(s.checkCluster, catalog.AreaDamage, catalog.AreaSnapshots, catalog.AreaVerified),
		s.repeat(s.updateMetrics, catalog.AreaSnapshots, catalog.AreaVerified))
}

// repeat returns a job that runs a pass at every interval, and whenever any of the areas changes.
func (s *Scrubber) repeat(pass job.Task, areas ...catalog.Area) func(context.Context) error {
	var read meta.Revision
	var rest time.Duration // After a long pass that has failed, a busy catalog must not begin the next one at once.
	return job.Periodic{
		Name: job.Scrub, Retry: job.Backoff{First: firstRetry, Max: s.opts.Interval}, Patience: patience,
		Next: func() time.Duration { return s.opts.Interval },
		Pass: func(ctx context.Context) (err error) {
			rest = 0
			if read, err = s.opts.Catalog.Revision(ctx); err != nil {
				return err
			}
			defer job.Begin(ctx, job.Scrub)()
			began := time.Now()
			err = pass(ctx)
			if err == nil || ctx.Err() != nil {
				return nil
			}
			s.failures.Inc()
			rest = time.Since(began)
			return fmt.Errorf("checking the bucket failed: %w", err)
		},
		Await: func(ctx context.Context) error {
			job.Sleep(ctx, rest)
			s.await(ctx, read, areas)
			job.Sleep(ctx, settle)
			return nil
		},
	}.Run
}

func (s *Scrubber) await(ctx context.Context, after meta.Revision, areas []catalog.Area) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var watches sync.WaitGroup
	for _, area := range areas {
		watches.Go(func() {
			defer cancel()
			_, _ = s.opts.Catalog.Changed(ctx, area, after)
		})
	}
	watches.Wait()
}

// noteReports writes a note for the damage that this broker meets. After a failure, the next reader reports it again.
func (s *Scrubber) noteReports(ctx context.Context) error {
	seen, since := map[string]bool{}, time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case report := <-s.opts.Store.Mender().Reports():
			if time.Since(since) > reportAgain {
				seen, since = map[string]bool{}, time.Now()
			}
			if !seen[report.Key] {
				seen[report.Key] = true
				_ = s.note(ctx, report)
			}
		}
	}
}

func (s *Scrubber) note(ctx context.Context, report *tiering.DamagedError) error {
	defer job.Begin(ctx, job.Scrub)()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	d := catalog.Damage{Offset: report.First, State: catalog.DamageSuspected, Why: fmt.Sprintf("object %s is missing or damaged", report.Key)}
	var own bool
	if d.Shard, own = tiering.ShardOfKey(report.Key); !own {
		d.Shard, d.Object = meta.ShardID{}, report.Key
	}
	if !repack.Handles(d.Object) {
		return s.opts.Catalog.Damage().Note(ctx, d)
	}
	// The compactor meets known damage in each round, which must not cause the next one.
	known, err := s.opts.Catalog.Damage().Objects(ctx)
	if err != nil || d.Object == pack.Folder || slices.ContainsFunc(known, func(k catalog.Damage) bool { return k.Object == d.Object }) {
		return err
	}
	return errors.Join(s.opts.Catalog.Damage().Note(ctx, d), s.opts.Catalog.Packs().RequestRound(ctx))
}

// mendShards examines the suspected shards that this broker is responsible for, and some of the known losses.
func (s *Scrubber) mendShards(ctx context.Context) error {
	notes, err := s.opts.Catalog.Damage().Shards(ctx)
	if err != nil || len(notes) == 0 {
		return err
	}
	elected, err := s.opts.Elected(ctx)
	if err != nil {
		return err
	}
	lost := 0
	if time.Since(s.rechecked) >= s.opts.Interval {
		lost, s.rechecked = lostPerPass, time.Now()
	}
	var work errgroup.Group
	work.SetLimit(parallelShards)
	for _, i := range rand.Perm(len(notes)) {
		if notes[i].State == catalog.DamageLost {
			if lost--; lost < 0 {
				continue
			}
		}
		work.Go(func() error { return s.mendShard(ctx, notes[i], elected) })
	}
	return work.Wait()
}

func (s *Scrubber) mendShard(ctx context.Context, note catalog.Damage, elected bool) error {
	ctx, cancel := tiering.WithStallTimeout(ctx, passTimeout)
	defer cancel()
	row, err := s.opts.Catalog.Shard(ctx, note.Shard)
	if errors.Is(err, meta.ErrNotFound) {
		return s.opts.Catalog.Damage().Clear(ctx, note)
	}
	if self, other := s.opts.Leader(row); err != nil || other || !self && !elected {
		return err
	}
	err = s.opts.MendShard(ctx, note)
	if _, moved := errors.AsType[*meta.NotLeader](err); moved && row.State != catalog.ShardServed {
		return s.opts.Catalog.Damage().Note(ctx, note) // The shard has woken on another broker, which this tells.
	}
	return err
}
