package gc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// pageTimeout bounds the scan of one page of a shard's objects.
const pageTimeout = 5 * time.Minute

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
	case row.State == catalog.ShardHibernating:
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

// runScans does the scans that are due in each round. A slow scan does not delay deletes.
func (c *Collector) runScans(ctx context.Context) {
	for {
		select {
		case <-c.scanUp:
		case <-ctx.Done():
			return
		}
		due := c.queue.dueScans(time.Now())
		forEach(ctx, parallel, due, func(r scanRequest) {
			if err := c.scan(ctx, r); err != nil {
				c.queue.scanFailed(r, time.Now(), c.opts.Interval)
				c.report.failed(ctx, opScan, fmt.Errorf("shard %s: %w", r.shard, err))
			}
		})
		if len(due) > 0 {
			poke(c.deleteUp)
		}
	}
}

// scan queues a shard's garbage, if that is this broker's task.
func (c *Collector) scan(ctx context.Context, r scanRequest) error {
	reading, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	row, err := c.opts.Catalog.Shard(reading, r.shard)
	if errors.Is(err, meta.ErrNotFound) {
		c.queue.scanned(r, noteAnswered) // The purge and its checks delete what is left.
		return nil
	}
	if err != nil {
		return err
	}
	shard := c.opts.Host.Shard(r.shard)
	outcome := noteAnswered
	switch roleFor(row, c.opts.Broker, shard != nil, shard != nil && shard.Serving()) {
	case roleLeader:
		err = c.list(ctx, row, c.enqueue(row), func(ctx context.Context) (tiering.Authority, error) { return shard.Authority(ctx, row) })
	case roleHibernating:
		outcome, err = noteHeld, c.scanHibernating(ctx, row)
	case roleDormant:
		err = c.probe(ctx, row, shard)
	case roleNone:
		if outcome = noteDeclined; r.unnoted {
			err = c.opts.Catalog.NoteGarbage(reading, []meta.ShardID{r.shard})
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
func (c *Collector) scanHibernating(ctx context.Context, row catalog.ShardRow) error {
	if !hasOwnObjects(row) {
		return nil
	}
	return c.list(ctx, row, c.enqueue(row), func(ctx context.Context) (tiering.Authority, error) {
		m, err := c.opts.Store.LoadManifest(ctx, row.ID, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
		return tiering.Authority{Through: row.Epoch, Manifest: m}, err
	})
}

// hasOwnObjects reports whether a shard can have written anything in its lineage.
func hasOwnObjects(row catalog.ShardRow) bool {
	return row.State == catalog.ShardServed || row.State == catalog.ShardHibernating && row.Base.Lineage == row.Lineage
}

// probe looks for anything that resembles garbage without opening an epoch. A replica that does
// not lead can prove nothing, so it queues nothing: it leads the shard, and that epoch scans.
func (c *Collector) probe(ctx context.Context, row catalog.ShardRow, shard Shard) error {
	loading, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	m, err := shard.Manifest(loading, row)
	if err != nil || m == nil { // Without a manifest, the records are in the log, and archiving them opens an epoch.
		return err
	}
	suspect := false
	err = c.list(ctx, row, func(found tiering.Findings) { suspect = suspect || len(found.Garbage) > 0 }, func(context.Context) (tiering.Authority, error) {
		return tiering.Authority{Through: row.Epoch, Manifest: m}, nil
	})
	if err != nil || !suspect {
		return err
	}
	leading, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return shard.Lead(leading)
}

func (c *Collector) enqueue(row catalog.ShardRow) func(tiering.Findings) {
	return func(found tiering.Findings) { c.queue.add(row.ID, termOf(row), found, time.Now()) }
}

// list hands on the garbage of each page of a shard's objects.
func (c *Collector) list(ctx context.Context, row catalog.ShardRow, each func(tiering.Findings), authority func(context.Context) (tiering.Authority, error)) error {
	req := tiering.SweepRequest{Shard: row.ID, Lineage: row.Lineage, Authority: func(ctx context.Context) (tiering.Authority, error) {
		a, err := authority(ctx)
		if err == nil {
			a.Pins, _, err = pinsOf(ctx, c.opts, row.ID.Stream, row.ID.Incarnation)
		}
		return a, err
	}}
	page := func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, pageTimeout)
		defer cancel()
		if req.Nobodys, err = c.opts.Catalog.Inherited(ctx); err != nil {
			return err
		}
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

// pinsOf reads the snapshots and returns what they keep of an incarnation.
func pinsOf(ctx context.Context, o Options, stream meta.StreamName, inc meta.Incarnation) ([]tiering.Pin, []catalog.SnapshotRow, error) {
	keeping, err := snapshots(ctx, o.Catalog)
	if err != nil {
		return nil, nil, err
	}
	pins, err := o.Host.Pins(ctx, keeping, stream, inc)
	return pins, keeping, err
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
