package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
)

const (
	// pageTimeout bounds the scan of one page of a shard's objects.
	pageTimeout = 5 * time.Minute
	// scanGroup is how many scans share one read of the snapshots. A scan uses them only to leave
	// pinned objects out of the queue; they are read again before anything is deleted.
	scanGroup = 256
	// keysPerScan is how many keys a listing of all shards may read for each scan that it can save.
	// That is half a request, and a scan takes at least two.
	keysPerScan = 500
)

// role is what this broker may do about a shard's garbage.
type role uint8

const (
	roleNone        role = iota // another broker leads, or will
	roleLeader                  // the log is the authority
	roleHibernating             // the row is the authority
	roleDormant                 // the only replica is here, and has no epoch until it is used
)

// roleFor decides the role from a shard's row and the state of the local replica.
func roleFor(row catalog.ShardRow, self meta.BrokerID, held, serving bool) role {
	switch {
	case row.State == catalog.ShardHibernating, row.State == catalog.ShardCreated:
		return roleHibernating
	case row.State != catalog.ShardServed || row.Leader.Broker != self || !held:
		return roleNone
	case serving:
		return roleLeader
	case len(row.Members) == 1:
		return roleDormant
	}
	return roleNone
}

// scanDue does the scans that are due. It fails only if none of them succeeds.
func (c *Collector) scanDue(ctx context.Context) error {
	var succeeded atomic.Bool
	var failure atomic.Pointer[error]
	due := c.queue.dueScans(time.Now())
	listed := c.listTogether(ctx, due)
	for some := range slices.Chunk(due, scanGroup) {
		keep, err := readHolds(ctx, c.opts.Catalog)
		if err != nil {
			return c.report.failed(ctx, opScan, err)
		}
		keep.listed = listed
		forEach(ctx, parallel, some, func(r scanRequest) {
			err := c.scan(ctx, r, keep)
			if err == nil {
				succeeded.Store(true)
				return
			}
			c.queue.scanFailed(r, time.Now(), c.opts.Interval)
			if err := c.report.failed(ctx, opScan, fmt.Errorf("shard %s: %w", r.shard, err)); err != nil {
				failure.Store(&err)
			}
		})
		job.Notify(c.deleteUp)
	}
	if err := failure.Load(); err != nil && !succeeded.Load() {
		return *err
	}
	return nil
}

// listTogether finds out with one listing which of the shards have objects of their own, so that
// those with only slices cost no request each. It returns nil if that would not save requests.
func (c *Collector) listTogether(ctx context.Context, due []scanRequest) map[meta.ShardID]bool {
	if len(due) < 2 || !c.opts.Store.Ownership().HasPacks() {
		return nil
	}
	shards := make([]meta.ShardID, len(due))
	for i, r := range due {
		shards[i] = r.shard
	}
	listing, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	listed, err := c.opts.Store.WithObjects(listing, shards, len(due)*keysPerScan)
	_ = c.report.failed(ctx, opScan, err)
	return listed
}

// scan queues a shard's garbage, if that is this broker's task.
func (c *Collector) scan(ctx context.Context, r scanRequest, keep holds) error {
	defer job.Begin(ctx, job.Collector)()
	reading, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	row, err := c.shardRow(reading, r.shard)
	if errors.Is(err, meta.ErrNotFound) {
		c.queue.scanned(r, noteAnswered) // The purge and its checks delete what is left.
		return nil
	}
	if err != nil {
		return err
	}
	if row.Revision == 0 && keep.inherited < row.Lineage { // Only its note remembers a shard without a row.
		c.queue.scanned(r, noteDeclined)
		return nil
	}
	shard := c.opts.Host.Shard(r.shard)
	outcome := noteAnswered
	switch roleFor(row, c.opts.Broker, shard != nil, shard != nil && shard.Serving()) {
	case roleLeader:
		err = c.list(ctx, row, keep, c.enqueue(r, row), func(ctx context.Context) (tiering.Authority, error) { return shard.Authority(ctx, row) })
	case roleHibernating:
		outcome, err = noteHeld, c.scanHibernating(ctx, r, row, keep)
	case roleDormant:
		err = c.probe(ctx, row, keep, shard)
	case roleNone:
		if outcome = noteDeclined; r.unnoted {
			err = c.opts.Catalog.Garbage().Note(reading, []meta.ShardID{r.shard})
		}
	}
	if err == nil {
		c.queue.scanned(r, outcome)
	} else if damaged(err) {
		err = c.confirmDamage(ctx, row, err)
	}
	return err
}

// confirmDamage raises the alarm for a failed scan, unless the shard has moved on: a later
// leader, or a purge, deletes manifests legitimately.
func (c *Collector) confirmDamage(ctx context.Context, row catalog.ShardRow, damage error) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	now, err := c.opts.Catalog.Shard(ctx, row.ID)
	if err != nil || termOf(now) != termOf(row) {
		return ErrWait
	}
	return c.alarmIfDamaged(row.ID, damage)
}

// scanHibernating scans by the manifest that the row names. The row's epoch is closed, and
// everything that it committed is in that manifest.
func (c *Collector) scanHibernating(ctx context.Context, r scanRequest, row catalog.ShardRow, keep holds) error {
	if !mayHaveGarbage(row, keep.inherited) {
		return nil
	}
	return c.list(ctx, row, keep, c.enqueue(r, row), func(ctx context.Context) (tiering.Authority, error) {
		if row.Base.IsZero() {
			return tiering.Authority{}, nil
		}
		m, err := c.opts.Store.LoadManifest(ctx, row.ID, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
		return tiering.Authority{Through: row.Epoch, Manifest: m}, err
	})
}

// shardRow reads a shard's row. A shard that a restore has removed from its stream gets that of an
// unused shard, with the revision 0.
func (c *Collector) shardRow(ctx context.Context, id meta.ShardID) (catalog.ShardRow, error) {
	row, absent := c.opts.Catalog.Shard(ctx, id)
	generation := c.opts.Store.Ownership().Generation()
	if !errors.Is(absent, meta.ErrNotFound) || generation <= 1 {
		return row, absent
	}
	stream, err := c.opts.Catalog.Stream(ctx, id.Stream)
	if err != nil || stream.Incarnation != id.Incarnation || id.Shard < stream.Shards {
		return row, cmp.Or(err, absent)
	}
	return catalog.ShardRow{ID: id, State: catalog.ShardCreated, Lineage: meta.NewLineage(generation, 0)}, nil
}

// mayHaveGarbage reports whether a shard can have objects of its own lineage, or of an inherited one.
func mayHaveGarbage(row catalog.ShardRow, inherited meta.Lineage) bool {
	if inherited.Generation() > 1 {
		return row.State != catalog.ShardFilling
	}
	return row.State == catalog.ShardServed || row.State == catalog.ShardHibernating && row.Base.Lineage == row.Lineage
}

// probe looks for anything that resembles garbage without opening an epoch. A replica that does
// not lead can prove nothing, so it queues nothing: it leads the shard, and that epoch scans.
func (c *Collector) probe(ctx context.Context, row catalog.ShardRow, keep holds, shard Shard) error {
	mark := shard.LastMark()
	if mark == 0 && row.Base.Lineage == row.Lineage { // The shard is waking, or has archived nothing since it woke.
		mark = row.Base.Mark
	}
	if mark == 0 { // The records are all in the log, and archiving them opens an epoch.
		return nil
	}
	suspect := false
	err := c.list(ctx, row, keep, func(found tiering.Findings) { suspect = suspect || len(found.Garbage) > 0 }, func(ctx context.Context) (tiering.Authority, error) {
		m, err := c.opts.Store.LoadManifest(ctx, row.ID, tiering.ManifestID{Lineage: row.Lineage, Mark: mark})
		return tiering.Authority{Through: row.Epoch, Manifest: m}, err
	})
	if !suspect && !damaged(err) { // Only a leader knows whether a missing manifest was ever written.
		return err
	}
	leading, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := shard.Lead(leading); err != nil {
		return err
	}
	c.Scan(row.ID) // The first epoch after a wake does not scan by itself.
	return nil
}

func (c *Collector) enqueue(r scanRequest, row catalog.ShardRow) func(tiering.Findings) {
	return func(found tiering.Findings) { c.queue.addScanned(r, termOf(row), found, time.Now()) }
}

// list hands on the garbage of each page of a shard's objects.
func (c *Collector) list(ctx context.Context, row catalog.ShardRow, keep holds, each func(tiering.Findings), authority func(context.Context) (tiering.Authority, error)) error {
	if has, known := keep.listed[row.ID]; known && !has {
		return nil
	}
	req := tiering.SweepRequest{Shard: row.ID, Lineage: row.Lineage, Nobodys: keep.inherited, Authority: func(ctx context.Context) (tiering.Authority, error) {
		a, err := authority(ctx)
		if err == nil {
			a.Pins, err = c.opts.Host.Pins(ctx, keep.snapshots, row.ID.Stream, row.ID.Incarnation)
		}
		return a, err
	}}
	page := func() error {
		ctx, cancel := context.WithTimeout(ctx, pageTimeout)
		defer cancel()
		found, result, err := c.opts.Store.FindGarbage(ctx, req)
		if err == nil {
			each(found)
		}
		req.After = result.After
		return err
	}
	c.report.scans.Inc()
	for {
		if err := page(); err != nil || req.After == "" {
			return err
		}
	}
}

// noticeGivenUp requests a scan of each shard with a newly given-up upload. The scan waits
// for the grace, because a request whose outcome is unknown may still take effect.
func (c *Collector) noticeGivenUp() {
	seen := map[string]bool{}
	for _, key := range c.opts.Store.GivenUp() {
		seen[key] = true
		if k, err := tiering.ParseSegmentKey(key); err == nil && !c.givenUp[key] {
			c.queue.requestScan(k.Shard, time.Now().Add(c.opts.Store.Grace()), true)
		}
	}
	c.givenUp = seen
}
