package api

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/security/access"
)

// CheckExpiry fails with meta.ErrDeleted if a stream has expired. Otherwise use renews its TTL.
func (c *Core) CheckExpiry(ctx context.Context, row *catalog.StreamRow, use bool) (err error) {
	if use {
		err = c.Broker.Expiry().Use(ctx, row)
	} else {
		err = c.Broker.Expiry().Check(ctx, row)
	}
	if err != nil {
		c.Broker.Streams().Forget(row.Name)
	}
	return err
}

// findUnexpired looks a stream up for [Core.Resolve]. The name of an expired stream is looked up
// again, because it may belong to a new stream, or the request may create one.
func (c *Core) findUnexpired(ctx context.Context, by Caller, verb access.Verb, n meta.StreamName, want meta.Incarnation, confirmed bool) (st Stream, err error) {
	use := verb == access.Append || verb == access.Read || verb == access.Consume
	for range 2 {
		if confirmed {
			st, err = c.Broker.Streams().GetHeld(ctx, n, want)
		} else {
			st, err = c.Broker.Streams().Get(ctx, n, want)
		}
		if use && want == 0 && errors.Is(err, meta.ErrNotFound) {
			st, err = c.CreateMissing(ctx, n, verb != access.Append, err)
		}
		if err != nil || !st.Config.Expires() {
			break
		}
		row := st.StreamRow // Only streams that expire pay for a row on the heap.
		if err = c.CheckExpiry(ctx, &row, use && !by.lookup); err == nil {
			break
		}
	}
	return st, err
}

// CurrentRow reads the stream that has a name from the catalog, and fails if it has expired.
func (c *Core) CurrentRow(ctx context.Context, n meta.StreamName) (catalog.StreamRow, error) {
	row, err := c.Catalog.Stream(ctx, n)
	if err == nil {
		err = c.CheckExpiry(ctx, &row, false)
	}
	return row, err
}

// createOverExpired creates a stream, also if an expired one still has the name, and starts its TTL.
func (c *Core) createOverExpired(ctx context.Context, r catalog.CreateStream, written bool) (catalog.StreamRow, error) {
	r.Deadline = c.Broker.Expiry().FirstDeadline(r.Config.TTL)
	row, err := c.Broker.Streams().CreateFor(ctx, r, written)
	if errors.Is(err, meta.ErrExists) {
		if _, old := c.CurrentRow(ctx, r.Name); errors.Is(old, meta.ErrDeleted) {
			row, err = c.Broker.Streams().CreateFor(ctx, r, written)
		}
	}
	if err == nil && row.Config.TTL != 0 {
		err = c.CheckExpiry(ctx, &row, false)
	}
	return row, err
}

// Renew renews the TTL of a stream during a session.
func (c *Core) Renew(ctx context.Context, t *Target) error {
	if !t.Config.Expires() {
		return nil
	}
	return t.Explain(c.CheckExpiry(ctx, new(t.StreamRow), true))
}

// RenewToAppend is [Core.Renew] for a request that stores records. It fails if they could expire early.
func (c *Core) RenewToAppend(ctx context.Context, t *Target, id meta.ShardID) error {
	if err := c.Renew(ctx, t); err != nil {
		return err
	}
	refusal := c.Broker.Expiry().CheckAppend(&t.StreamRow)
	if refusal != nil {
		if _, err := c.Broker.Lead(ctx, id); RefusedByFollower(err) {
			return err // The leader may still reach the catalog.
		}
	}
	return refusal
}

// KeepInUse renews the TTL of a stream until stop is called.
func (c *Core) KeepInUse(ctx context.Context, by Caller, t *Target) (stop func()) {
	if t.Config.TTL == 0 || by.lookup {
		return func() {}
	}
	ctx, stop = context.WithCancel(ctx)
	go c.RenewWhile(ctx, new(t.StreamRow), func() bool { return true })
	return stop
}

// RenewWhile renews the TTL of a stream in each interval in which inUse reports true, until ctx ends.
func (c *Core) RenewWhile(ctx context.Context, row *catalog.StreamRow, inUse func() bool) {
	tick := time.NewTicker(c.Broker.Expiry().Interval(row))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if inUse() {
				_ = c.CheckExpiry(ctx, row, true) // The user learns of a delete from its shards.
			}
		}
	}
}
