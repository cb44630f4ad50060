package gc

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const (
	auditEvery = 30 * 24 * time.Hour
	// auditStep is how many shards a round adds to the audit. The audit pauses while that many
	// notes are open.
	auditStep = 500
)

// readNotes requests a scan for each note that is this broker's task, and advances the audit.
func (c *Collector) readNotes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	notes, err := c.opts.Catalog.Garbage().Notes(ctx)
	if err != nil {
		return err
	}
	if len(notes) < auditStep {
		_ = c.report.failed(ctx, opAudit, c.audit(ctx))
	}
	if len(notes) == 0 {
		return nil
	}
	brokers, err := readRoster(ctx, c.opts)
	if err != nil {
		return err
	}
	for _, n := range notes {
		shard := c.opts.Host.Shard(n.Shard)
		if brokers.answers(n, shard != nil, shard != nil && shard.Serving()) {
			c.queue.adoptNote(n, time.Now())
		}
	}
	return nil
}

// clearNotes removes the notes whose work is done. One that stays only causes another scan.
func (c *Collector) clearNotes(ctx context.Context) {
	forEach(ctx, parallel, c.queue.finish(), func(n catalog.GarbageNote) {
		clearing, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		_ = c.report.failed(ctx, opNotes, c.opts.Catalog.Garbage().Clear(clearing, n.Shard, n.Revision))
	})
}

// beginFirstAudit takes the first step of the audit if the cluster has never had one.
func (c *Collector) beginFirstAudit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	a, err := c.opts.Catalog.Garbage().Audit(ctx)
	if err != nil || a.Revision != 0 {
		return err
	}
	return c.auditStep(ctx, a)
}

// audit takes the next step of the audit, if one is running or due.
func (c *Collector) audit(ctx context.Context) error {
	a, err := c.opts.Catalog.Garbage().Audit(ctx)
	if err != nil {
		return err
	}
	inherited, err := c.opts.Catalog.Restore().Inherited(ctx)
	if err != nil {
		return err
	}
	if a, due := nextAudit(a, inherited, c.opts.Now()); due {
		return c.auditStep(ctx, a)
	}
	return nil
}

// nextAudit returns the state from which the audit continues, and whether it does. A new pass
// begins when the last one is old, or when an operator has released the objects of earlier lineages.
func nextAudit(a catalog.Audit, inherited meta.Lineage, now time.Time) (catalog.Audit, bool) {
	age := time.Duration(meta.MicrosOf(now)-a.Finished) * time.Microsecond
	if a.Inherited != inherited || a.Finished != 0 && age.Abs() >= auditEvery {
		return catalog.Audit{Inherited: inherited, Revision: a.Revision}, true
	}
	return a, a.Finished == 0
}

// auditStep writes notes for the next shards. Of brokers that do so at once, one succeeds.
func (c *Collector) auditStep(ctx context.Context, a catalog.Audit) error {
	var after *meta.ShardID
	if a.After != (meta.ShardID{}) {
		after = &a.After
	}
	rows, _, more, err := c.opts.Catalog.Shards().List(ctx, after, 0, auditStep)
	if err != nil {
		return err
	}
	var shards []meta.ShardID
	for _, row := range rows {
		if a.After = row.ID; mayHaveGarbage(row, a.Inherited) {
			shards = append(shards, row.ID)
		}
	}
	if !more {
		a.After, a.Finished = meta.ShardID{}, meta.MicrosOf(c.opts.Now())
	}
	return c.opts.Catalog.Garbage().AdvanceAudit(ctx, a, shards)
}
