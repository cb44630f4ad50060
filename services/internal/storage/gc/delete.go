package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

const (
	// passLimit is the most objects of one pass. It bounds the time between the check of a
	// shard's row and the delete.
	passLimit = 8000
	// chunk is the most keys that one worker deletes at a time.
	chunk = 500
	// deleters is how many workers delete at once while no purge is running.
	deleters = 8
	// verifyFor is for how long a pass begins to read replacements.
	verifyFor = 15 * time.Second
	// After a failed verification, a shard waits restFactor times as long as that took, and at most as many rounds.
	restFactor = 7
)

// deleteDue deletes the queued objects whose grace is over.
func (c *Collector) deleteDue(ctx context.Context) error {
	defer job.Begin(ctx, job.Collector)()
	select {
	case c.deleting <- struct{}{}:
		defer func() { <-c.deleting }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for {
		batches, more := c.queue.due(time.Now(), passLimit)
		if len(batches) == 0 {
			return nil
		}
		kept := c.keepStates(batches)
		deleted, err := c.deletePass(ctx, batches)
		more = more || slices.ContainsFunc(batches, func(b *batch) bool { return b.unfinished })
		if !more || deleted+kept == 0 {
			return err
		}
		_ = c.report.failed(ctx, opDelete, err)
	}
}

// keepStates leaves the manifests that a restore may need to the next round, and returns their number.
func (c *Collector) keepStates(batches []*batch) (count int) {
	if c.opts.KeepStates == nil {
		return 0
	}
	now := time.Now()
	for _, b := range batches {
		window := c.opts.KeepStates(b.shard)
		var kept, rest []item
		for _, it := range b.items {
			if it.Kind == tiering.GarbageManifest && now.Sub(it.found) < window {
				kept = append(kept, it)
			} else {
				rest = append(rest, it)
			}
		}
		b.items = rest
		c.queue.delay(b.shard, kept, now.Add(c.opts.Interval/2))
		count += len(kept)
	}
	return count
}

// deletePass checks batches and deletes what passes the checks: first segments and index
// objects, and then the manifests that named them. It returns the first failure.
func (c *Collector) deletePass(ctx context.Context, batches []*batch) (deleted int, err error) {
	keep, err := readHolds(ctx, c.opts.Catalog)
	if err != nil {
		return 0, err
	}
	var failure firstError
	step := func(limit int, f func(*batch) error) {
		forEach(ctx, limit, batches, func(b *batch) {
			if len(b.items) == 0 {
				return
			}
			if err := f(b); err != nil {
				b.items = nil
				failure.set(fmt.Errorf("shard %s: %w", b.shard, err))
			}
		})
	}
	step(parallel, func(b *batch) (err error) {
		b.items, err = c.check(ctx, b, keep)
		return err
	})
	until := time.Now().Add(verifyFor)
	step(verifiers, func(b *batch) error {
		if began := time.Now(); began.After(until) {
			b.items, b.unfinished = nil, true
		} else if b.failure = c.verify(ctx, b, until); b.failure != nil {
			c.queue.postpone(b.shard, time.Now().Add(restFactor*min(time.Since(began), c.opts.Interval)))
		}
		return nil
	})
	step(parallel, func(b *batch) error { return c.confirm(ctx, b) })
	if ctx.Err() != nil { // Some batches may not have been checked.
		return 0, context.Cause(ctx)
	}
	deleted = c.remove(ctx, batches, &failure, func(b *batch) []item {
		return slices.DeleteFunc(slices.Clone(b.items), func(it item) bool { return it.Kind == tiering.GarbageManifest })
	})
	deleted += c.remove(ctx, batches, &failure, func(b *batch) []item { return c.queue.unneeded(b, time.Now()) })
	return deleted, failure.err
}

// check returns the objects of a batch that may be deleted now. It removes those from the
// queue that this broker is never going to delete.
func (c *Collector) check(ctx context.Context, b *batch, keep holds) ([]item, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	row, err := c.rowOf(ctx, b)
	if err != nil || len(b.items) == 0 {
		return nil, err
	}
	pins, err := c.opts.Host.Pins(ctx, keep.snapshots, b.shard.Stream, b.shard.Incarnation)
	if err != nil {
		return nil, c.alarmIfDamaged(b.shard, err)
	}
	protection := c.opts.Store.Protection(pins)
	var ready []item
	for _, it := range b.items {
		blocked := b.manifests.Blocks(it.Garbage)
		// A hibernating shard writes no manifest that would unblock an object.
		never := !it.Deletable(b.term.Lineage, keep.inherited) || blocked && row.State == catalog.ShardHibernating
		if !never {
			if never, err = protection.Pinned(ctx, it.Key); err != nil {
				return nil, c.alarmIfDamaged(b.shard, err)
			}
		}
		if never {
			c.queue.drop(b.shard, it)
			continue
		}
		read, err := protection.Read(ctx, it.Key)
		if err != nil {
			return nil, err
		}
		if !read && !blocked {
			ready = append(ready, it)
		}
	}
	return ready, nil
}

// rowOf reads the row of a batch's shard. If the batch's term has ended, it empties the batch.
func (c *Collector) rowOf(ctx context.Context, b *batch) (catalog.ShardRow, error) {
	row, err := c.shardRow(ctx, b.shard)
	if errors.Is(err, meta.ErrNotFound) || err == nil && termOf(row) != b.term {
		c.queue.abandon(b.shard, b.term)
		b.items, err = nil, nil
	}
	return row, c.alarmIfDamaged(b.shard, err)
}

// confirm returns the result of a batch's verification if its term has lasted. A later leader may have deleted
// the replacements, or may need the batch's objects again.
func (c *Collector) confirm(ctx context.Context, b *batch) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if _, err := c.rowOf(ctx, b); err != nil || len(b.items) == 0 {
		return err
	}
	NoteDamage(ctx, c.opts.Catalog, b.shard, b.failure)
	return c.alarmIfDamaged(b.shard, b.failure)
}

// remove deletes the items that pick selects from each batch, and returns how many are gone.
func (c *Collector) remove(ctx context.Context, batches []*batch, failure *firstError, pick func(*batch) []item) int {
	type target struct {
		shard meta.ShardID
		item
	}
	var targets []target
	for _, b := range batches {
		for _, it := range pick(b) {
			targets = append(targets, target{b.shard, it})
		}
	}
	workers := deleters
	if c.purger.busy() {
		workers = 1 // Purges go first.
	}
	var deleted atomic.Int64
	forEach(ctx, workers, slices.Collect(slices.Chunk(targets, chunk)), func(some []target) {
		keys := make([]string, len(some))
		for i, t := range some {
			keys[i] = t.Key
		}
		failed, err := c.opts.Store.Remove(ctx, keys)
		c.report.batchSize()
		left := make(map[string]bool, len(failed))
		for _, f := range failed {
			left[f.Key] = true
		}
		for _, t := range some {
			if !left[t.Key] {
				c.queue.drop(t.shard, t.item)
				deleted.Add(1)
			}
		}
		if len(failed) > 0 {
			failure.set(cmp.Or[error](err, &bucket.DeleteError{Failed: failed}))
		}
	})
	return int(deleted.Load())
}

// alarmIfDamaged raises one alarm for a shard whose proof is missing or damaged. It returns err.
func (c *Collector) alarmIfDamaged(id meta.ShardID, err error) error {
	if damaged(err) && c.queue.firstAlarm(id) {
		c.opts.Host.Alarm(id, fmt.Errorf("garbage collection of this shard is suspended, because an object that is still in use "+
			"is missing or damaged; unless the broker repairs it, put it back, for example from the bucket's old versions: %w", err))
	}
	return err
}

func damaged(err error) bool {
	return errors.Is(err, bucket.ErrNotExist) || errors.Is(err, meta.ErrCorrupt)
}

// firstError keeps the first failure of several goroutines. [ErrWait] gives way to any other.
type firstError struct {
	mu  sync.Mutex
	err error
}

func (f *firstError) set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil || errors.Is(f.err, ErrWait) {
		f.err = err
	}
}
