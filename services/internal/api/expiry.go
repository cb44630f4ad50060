package api

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/security/access"
)

// checkExpiry fails with meta.ErrDeleted if a stream has expired. Otherwise use renews its TTL.
func (c *core) checkExpiry(ctx context.Context, row *catalog.StreamRow, use bool) (err error) {
	if use {
		err = c.broker.Expiry().Use(ctx, row)
	} else {
		err = c.broker.Expiry().Check(ctx, row)
	}
	if err != nil {
		c.broker.Streams().Forget(row.Name)
	}
	return err
}

// findUnexpired looks a stream up for [core.resolve]. The name of an expired stream is looked up
// again, because it may belong to a new stream, or the request may create one.
func (c *core) findUnexpired(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName, want meta.Incarnation, confirmed bool) (st Stream, err error) {
	use := verb == access.Append || verb == access.Read || verb == access.Consume
	for range 2 {
		if confirmed {
			st, err = c.broker.Streams().GetHeld(ctx, n, want)
		} else {
			st, err = c.broker.Streams().Get(ctx, n, want)
		}
		if use && want == 0 && errors.Is(err, meta.ErrNotFound) {
			st, err = c.createMissing(ctx, n, verb != access.Append, err)
		}
		if err != nil || !st.Config.Expires() {
			break
		}
		row := st.StreamRow // Only streams that expire pay for a row on the heap.
		if err = c.checkExpiry(ctx, &row, use && !by.lookup); err == nil {
			break
		}
	}
	return st, err
}

// currentRow reads the stream that has a name from the catalog, and fails if it has expired.
func (c *core) currentRow(ctx context.Context, n meta.StreamName) (catalog.StreamRow, error) {
	row, err := c.catalog.Stream(ctx, n)
	if err == nil {
		err = c.checkExpiry(ctx, &row, false)
	}
	return row, err
}

// createOverExpired creates a stream, also if an expired one still has the name, and starts its TTL.
func (c *core) createOverExpired(ctx context.Context, r catalog.CreateStream, written bool) (catalog.StreamRow, error) {
	r.Deadline = c.broker.Expiry().FirstDeadline(r.Config.TTL)
	row, err := c.broker.Streams().CreateFor(ctx, r, written)
	if errors.Is(err, meta.ErrExists) && c.catalog.Enabled(catalog.FeatureHTTP) {
		if _, old := c.currentRow(ctx, r.Name); errors.Is(old, meta.ErrDeleted) {
			row, err = c.broker.Streams().CreateFor(ctx, r, written)
		}
	}
	if err == nil && row.Config.TTL != 0 {
		err = c.checkExpiry(ctx, &row, false)
	}
	return row, err
}

// use renews the TTL of a stream during a session.
func (c *core) use(ctx context.Context, t *target) error {
	if !t.Config.Expires() {
		return nil
	}
	return t.explain(c.checkExpiry(ctx, new(t.StreamRow), true))
}

// useToAppend is use for a request that stores records. It fails if they could expire early.
func (c *core) useToAppend(ctx context.Context, t *target, id meta.ShardID) error {
	if err := c.use(ctx, t); err != nil {
		return err
	}
	refusal := c.broker.Expiry().CheckAppend(&t.StreamRow)
	if refusal != nil {
		if _, err := c.broker.Lead(ctx, id); refusedByFollower(err) {
			return err // The leader may still reach the catalog.
		}
	}
	return refusal
}

// keepInUse renews the TTL of a stream until stop is called.
func (c *core) keepInUse(ctx context.Context, by Caller, t *target) (stop func()) {
	if t.Config.TTL == 0 || by.lookup {
		return func() {}
	}
	ctx, stop = context.WithCancel(ctx)
	go c.renewWhile(ctx, new(t.StreamRow), func() bool { return true })
	return stop
}

// renewWhile renews the TTL of a stream in each interval in which inUse reports true, until ctx ends.
func (c *core) renewWhile(ctx context.Context, row *catalog.StreamRow, inUse func() bool) {
	tick := time.NewTicker(c.broker.Expiry().Interval(row))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if inUse() {
				_ = c.checkExpiry(ctx, row, true) // The user learns of a delete from its shards.
			}
		}
	}
}

// wait waits for a record after the cursor's position, or for the close of the shard, for at most
// limit. It keeps the stream from expiring meanwhile. woken is false if the time ran out or ctx ended.
func (c *cursor) wait(ctx context.Context, limit time.Duration) (woken bool, err error) {
	wait := c.reader.WaitOrClosed
	if c.ignoreClose {
		wait = c.reader.Wait
	}
	for ; limit > 0 && !woken && ctx.Err() == nil; limit -= c.core.broker.Expiry().Interval(&c.target.StreamRow) {
		if err := c.core.use(ctx, &c.target); err != nil {
			return false, err
		}
		step, cancel := context.WithTimeout(ctx, min(limit, c.core.broker.Expiry().Interval(&c.target.StreamRow)))
		err := wait(step, c.selection.from)
		woken = step.Err() == nil
		cancel()
		if err != nil {
			return false, err
		}
	}
	return woken, nil
}
