package api

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file charges operations to the quota of their namespace.
//
// The broker that serves a request charges it. One that forwards a request refunds what it has
// charged, so nothing depends on a client's claim that its request was forwarded.

// RunPart runs one shard's part of a request that has been admitted. Its charges are its own, so that forwarding
// it refunds no other part's. Until the deadline it waits for its quota: if it failed instead, the other parts
// would use the quota up again in each retry of the request.
func RunPart[T any](ctx context.Context, c *Core, by Caller, deadline time.Time, part func(Caller) (T, error)) (T, error) {
	by = by.Unthrottled()
	for {
		by.Call = new(Call)
		out, err := part(by)
		by.Call.End()
		if err == nil {
			return out, nil
		}
		if f := Classify(err); f.Class != ClassThrottled || f.MayHaveApplied || time.Now().After(deadline) || c.Pause(ctx, maxRetryPause) != nil {
			return out, err
		}
	}
}

// admit authorizes an action and charges the request to its namespace, once however many actions
// the request takes.
func (c *Core) admit(ctx context.Context, by Caller, a access.Action) error {
	if err := c.Authorize(ctx, by, a); err != nil {
		return err
	}
	if by.Call == nil || a.Verb.Operates() {
		return nil
	}
	t := c.Quotas.Tenant(a.Namespace)
	if t != nil && a.Verb == access.Manage {
		by.Call.Changes(t)
	}
	if t != nil && by.unthrottled {
		return nil
	}
	return by.Call.Admit(ctx, t, a.Verb == access.Describe || by.lookup)
}

// ChargeIn charges n bytes that a single call is about to store. It may wait.
func (c *Core) ChargeIn(ctx context.Context, by Caller, namespace string, n int) error {
	t := c.Quotas.Tenant(namespace)
	if t == nil {
		return nil
	}
	return by.WithCall(func(call *Call) error {
		if err := call.Store(ctx, t, int64(n)); err != nil {
			return err
		}
		err := call.Wait(ctx, t, quota.BytesIn, int64(n))
		if err != nil {
			call.Refund()
		}
		return err
	})
}

// AdmitOut waits until a namespace may read, or fails. Call it before a read, and ChargeOut after.
func (c *Core) AdmitOut(ctx context.Context, by Caller, namespace string) error {
	return c.WaitOut(ctx, by, namespace, 0)
}

// WaitOut charges n bytes that a call is about to return. It may wait or fail, so the read must
// have had no effect.
func (c *Core) WaitOut(ctx context.Context, by Caller, namespace string, n int) error {
	t := c.Quotas.Tenant(namespace)
	if t == nil {
		return nil
	}
	return by.WithCall(func(call *Call) error { return call.Wait(ctx, t, quota.BytesOut, int64(n)) })
}

// ChargeOut charges n bytes that were read. A session waits for the returned time before it reads on.
func (c *Core) ChargeOut(namespace string, n int) time.Duration {
	return c.ChargeOutTo("", namespace, n)
}

// ChargeOutTo is ChargeOut for a client that may have named its zone.
func (c *Core) ChargeOutTo(zone, namespace string, n int) time.Duration {
	c.Broker.CountSent(zone, n)
	if t := c.Quotas.Tenant(namespace); t != nil {
		return t.Charge(quota.BytesOut, int64(n))
	}
	return 0
}

// PageLimit returns the largest page for a namespace, so that a low rate is not spent in one burst.
func (c *Core) PageLimit(namespace string) int64 {
	if rate := c.Quotas.Tenant(namespace).Limit(quota.BytesOut); rate > 0 {
		return int64(rate/8) + 1
	}
	return ScanBytes
}

// chargeCreation charges the creation of a stream and then calls create.
func (c *Core) chargeCreation(ctx context.Context, namespace string, create func() error) error {
	t := c.Quotas.Tenant(namespace)
	if t == nil {
		return create()
	}
	// The creation stays charged if the request that caused it is forwarded.
	call := new(Call)
	defer call.End()
	if err := call.Wait(ctx, t, quota.Creations, 1); err != nil {
		return err
	}
	call.Changes(t)
	err := create()
	t.Refused(err)
	if errors.Is(err, meta.ErrExists) {
		call.Refund()
	}
	return err
}

// CreateStream creates a stream within the quota of its namespace.
func (c *Core) CreateStream(ctx context.Context, r catalog.CreateStream, written bool) (row catalog.StreamRow, _ error) {
	err := c.chargeCreation(ctx, r.Name.Namespace, func() (err error) {
		row, err = c.createOverExpired(ctx, r, written)
		return err
	})
	if err == nil || errors.Is(err, meta.ErrExists) { // The creation that came first may not have been answered.
		c.AnnounceSuccessor(ctx, r.Name)
	}
	if err == nil {
		access.Note(ctx, "shards", row.Shards)
		access.NoteSettings(ctx, StreamConfig{}, row.Config)
		if r.Journaled {
			c.saveCreation(ctx, r.Name.Namespace)
		}
	}
	return row, err
}

// CreateMissing creates and charges a stream if its namespace allows that, and otherwise returns missing.
func (c *Core) CreateMissing(ctx context.Context, n meta.StreamName, reading bool, missing error) (st Stream, err error) {
	create := func() (err error) {
		st, err = c.Broker.Streams().CreateOnUse(ctx, n, reading, missing)
		if err == nil {
			c.AnnounceSuccessor(ctx, n)
		}
		return err
	}
	if c.Quotas.Tenant(n.Namespace) == nil {
		err = create()
		return st, err
	}
	if ns, nsErr := c.Catalog.Namespace(ctx, n.Namespace); nsErr == nil && (reading && !ns.Config.CreateOnRead || !reading && !ns.Config.CreateOnAppend) {
		return st, missing
	}
	err = c.chargeCreation(ctx, n.Namespace, create)
	return st, err
}

// Pause waits for a time, unless the request ends or the server stops.
func (c *Core) Pause(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-c.Draining.Done():
		return ErrStopping
	}
}
