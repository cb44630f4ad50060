package gc

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

// Host is the broker, as far as garbage collection needs it.
type Host interface {
	// Shard returns the broker's replica of a shard, or nil if it has none.
	Shard(id meta.ShardID) Shard
	// Dormant returns the replicas that have archived something and have not been used since the start.
	Dormant() []meta.ShardID
	// Pins returns the manifests of an incarnation that the given snapshots keep.
	Pins(ctx context.Context, snapshots []catalog.SnapshotRow, stream meta.StreamName, inc meta.Incarnation) ([]tiering.Pin, error)
	// MayUpload reports whether the broker still leads a shard of an incarnation, or is uploading for one.
	MayUpload(stream meta.StreamName, inc meta.Incarnation) bool
	// Alarm reports a fault that needs an operator.
	Alarm(id meta.ShardID, err error)
}

// Shard is a replica on this broker.
type Shard interface {
	// Serving reports whether the replica leads and its epoch's opening entry is committed.
	Serving() bool
	// Lead makes the replica the leader.
	Lead(ctx context.Context) error
	// LastMark returns the newest archive mark in the log, committed or not, or 0.
	LastMark() meta.LSN
	// Authority returns what the log says about the shard's objects, without pins. It finds
	// the manifest by name, and a missing one is a bucket.ErrNotExist. It returns
	// [ErrWait] unless the replica serves the row's epoch and that epoch is not closed.
	Authority(ctx context.Context, row catalog.ShardRow) (tiering.Authority, error)
}

// ErrWait says that work cannot be done yet for an ordinary reason. It is tried again and
// does not count as a failure.
var ErrWait = meta.Errorf(meta.ErrUnavailable, "garbage collection has to wait")

// Options configure a [Collector]. All fields but Metrics are required.
type Options struct {
	Host     Host
	Catalog  *catalog.Catalog
	Store    *tiering.Store
	Broker   meta.BrokerID
	Boot     meta.BootNonce
	Interval time.Duration    // between two rounds
	Now      func() time.Time // the wall clock; it only schedules audits
	Logger   *slog.Logger
	Metrics  prometheus.Registerer

	// DeleteDependents, if set, deletes the internal streams of a deleted incarnation before its purge.
	DeleteDependents func(context.Context, meta.StreamName, meta.Incarnation) error
	// PurgePacks, if set, hands a purge to the compactor, which removes the incarnation's slices.
	PurgePacks func(context.Context, catalog.Purge) error
	// KeepStates, if set, returns how long ago a shard's manifest may have been superseded for a restore to still need it.
	KeepStates func(meta.ShardID) time.Duration
}

const (
	// parallel is how many shards are scanned, or checked before a delete, at once.
	parallel = 64
	// verifiers is how many shards have their replacements read at once.
	verifiers = 16
	// bucketTimeout bounds a step that makes a few requests to the bucket, each of which may take seconds.
	bucketTimeout = time.Minute
	// stepTimeout bounds a step that makes only a few requests.
	stepTimeout = 15 * time.Second
	// patience is how long a pass may take, or fail, before its job counts as stalled.
	patience = 6 * time.Hour
)

// Collector is the garbage collection of one broker. It is safe for concurrent use.
type Collector struct {
	opts   Options
	queue  *queue
	purger *purger
	report *reporter

	scanUp   chan struct{} // a scan may be due
	deleteUp chan struct{} // a scan has ended
	deleting chan struct{} // held during a pass of deletes

	givenUp map[string]bool // the given-up uploads that the last round saw
}

// New returns a collector. It does nothing until [Collector.Run] is called.
func New(opts Options) *Collector {
	c := &Collector{
		opts: opts, queue: newQueue(opts.Store.Grace()),
		scanUp: make(chan struct{}, 1), deleteUp: make(chan struct{}, 1), deleting: make(chan struct{}, 1),
	}
	c.report = newReporter(opts)
	c.purger = newPurger(opts, c.report)
	c.registerGauges()
	return c
}

// Run collects garbage until ctx ends. Work that fails is tried again, so it returns nil.
func (c *Collector) Run(ctx context.Context) error {
	// A slow scan does not delay deletes.
	scans := job.Periodic{
		Name: job.Collector, Pass: c.scanDue, Delay: job.UntilWoken, Wake: c.scanUp, Patience: patience, Quiet: true,
		Backlog: func() int {
			_, scans := c.queue.size()
			return scans
		},
	}
	return job.RunAll(ctx, c.runRounds, scans.Run, c.purger.run, c.purger.runChecks)
}

// runRounds begins a round at every interval. It deletes in each round, and whenever a scan has ended.
func (c *Collector) runRounds(ctx context.Context) error {
	// A new cluster finishes its first audit here, while it has no shard to list.
	_ = c.report.failed(ctx, opAudit, c.beginFirstAudit(ctx))
	next, first := time.Now().Add(c.opts.Interval), true
	return job.Periodic{
		Name: job.Collector, Delay: c.opts.Interval, Wake: c.deleteUp, Patience: patience, Quiet: true,
		Next: func() time.Duration { return max(time.Until(next), 1) },
		Pass: func(ctx context.Context) error {
			var notes error
			if !time.Now().Before(next) {
				next = time.Now().Add(c.opts.Interval)
				notes = c.beginRound(ctx, first)
				first = false
			}
			deletes := c.report.failed(ctx, opDelete, c.deleteDue(ctx))
			c.clearNotes(ctx)
			return errors.Join(notes, deletes)
		},
	}.Run(ctx)
}

// beginRound finds the shards that need a scan.
func (c *Collector) beginRound(ctx context.Context, first bool) error {
	if first { // What the last process had queued for these shards is lost.
		for _, id := range c.opts.Host.Dormant() {
			c.Scan(id)
		}
	}
	c.noticeGivenUp()
	err := c.report.failed(ctx, opNotes, c.readNotes(ctx))
	job.Notify(c.scanUp)
	return err
}

// Collect scans one shard now and deletes all garbage that is due.
func (c *Collector) Collect(ctx context.Context, id meta.ShardID) error {
	c.Scan(id)
	keep, err := readHolds(ctx, c.opts.Catalog)
	if err == nil {
		err = c.scan(ctx, c.queue.scanOf(id), keep)
	}
	if err != nil {
		return err
	}
	return c.deleteDue(ctx)
}

// Scan has a shard's objects listed in the next round.
func (c *Collector) Scan(id meta.ShardID) { c.queue.requestScan(id, time.Now(), false) }

// EpochOpened says that this broker has begun to serve an epoch. Unless it is the first one
// since the shard was created or hibernated, the previous leader may have left garbage.
func (c *Collector) EpochOpened(id meta.ShardID, t Term, first bool) {
	c.queue.opened(id, t, !first)
}

// ManifestWritten queues what a manifest retires. Parent is nil for a shard's first manifest.
func (c *Collector) ManifestWritten(ctx context.Context, t Term, parent, next *tiering.Manifest) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	found, err := c.opts.Store.Retired(ctx, parent, next)
	if err != nil {
		c.Scan(next.Shard) // The parent stays in the bucket until that scan has read it.
		return
	}
	c.queue.add(next.Shard, t, found, time.Now())
}

// Hibernating must succeed before a shard's row says that it hibernates. If garbage of the
// shard is outstanding, it writes the note that outlives this process.
func (c *Collector) Hibernating(ctx context.Context, id meta.ShardID) error {
	known, outstanding := c.queue.outstanding(id)
	if !outstanding {
		return nil
	}
	at, err := c.opts.Catalog.Garbage().Hold(ctx, id, c.opts.Boot, known)
	c.queue.holdNote(id, at)
	return err
}

// OpenPurges returns the number of open purges that no snapshot is known to keep.
func (c *Collector) OpenPurges() int { return c.purger.plan.summary(time.Now()).open }

// Wake makes the collector look at the open purges now.
func (c *Collector) Wake() { job.Notify(c.purger.wake) }

// forEach calls f for the elements of a list, up to limit at once, until ctx ends.
func forEach[T any](ctx context.Context, limit int, list []T, f func(T)) {
	var group errgroup.Group
	group.SetLimit(limit)
	for _, x := range list {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() error {
			f(x)
			return nil
		})
	}
	_ = group.Wait() // No task returns an error.
}

// holds is what the catalog says about garbage that has to stay.
type holds struct {
	snapshots []catalog.SnapshotRow
	inherited meta.Lineage // objects of this lineage and later ones stay, except a shard's own

	// listed is false for the shards that a listing has just shown to have no objects of their own.
	listed map[meta.ShardID]bool
}

func readHolds(ctx context.Context, cat *catalog.Catalog) (h holds, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if h.snapshots, err = snapshots(ctx, cat); err == nil {
		h.inherited, err = cat.Restore().Inherited(ctx)
	}
	return h, err
}

// snapshots returns the snapshots that keep objects, or [ErrWait] while one is being taken,
// because it is not known yet what that one will keep.
func snapshots(ctx context.Context, cat *catalog.Catalog) ([]catalog.SnapshotRow, error) {
	rows, err := cat.Snapshots().List(ctx)
	var keeping []catalog.SnapshotRow
	for _, row := range rows {
		switch row.State {
		case catalog.SnapshotTaking:
			return nil, ErrWait
		case catalog.SnapshotGone:
		default:
			keeping = append(keeping, row)
		}
	}
	return keeping, err
}
