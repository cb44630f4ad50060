package quota

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
)

// Call holds the charges of one request or session until it is known that this broker served it.
// It is safe for concurrent use. Its owner calls [Call.End].
type Call struct {
	// Connection identifies the client's connection among those of the broker.
	Connection string

	mu        sync.Mutex
	admitted  bool
	appended  bool
	decided   chan struct{} // Closed when the first Admit with a tenant has set refusal.
	refusal   error
	connected *Tenant
	changed   *Tenant
	charges   []charge
}

type charge struct {
	tenant   *Tenant
	resource Resource
	n        int64
	lookup   bool // The request waits only for other lookups.
}

// Admit charges the call as one request and counts its connection. Only the first use has an effect.
// Later ones wait for it and share its result, so that no part of a refused request is served.
//
// Clients make lookups in order to trim or delete, so other requests must not crowd them out. A
// lookup counts as no connection, and goes ahead of the other requests.
func (c *Call) Admit(ctx context.Context, t *Tenant, lookup bool) error {
	c.mu.Lock()
	first := !c.admitted
	if c.admitted = true; first && t != nil {
		c.decided = make(chan struct{})
	}
	decided := c.decided
	c.mu.Unlock()
	if decided == nil {
		return nil
	}
	if first {
		c.refusal = c.admit(ctx, t, lookup)
		close(decided)
	}
	<-decided // The first use waits for at most Patience.
	return c.refusal
}

func (c *Call) admit(ctx context.Context, t *Tenant, lookup bool) error {
	if !lookup {
		if err := t.connect(c.Connection); err != nil {
			return err
		}
		c.mu.Lock()
		c.connected = t
		c.mu.Unlock()
	}
	return c.wait(ctx, charge{t, Requests, 1, lookup})
}

// Wait takes n of a rate and waits for its turn. If that would take longer than [Patience] or half
// the time to the deadline, it fails at once with a *meta.Throttled.
func (c *Call) Wait(ctx context.Context, t *Tenant, r Resource, n int64) error {
	return c.wait(ctx, charge{tenant: t, resource: r, n: n})
}

func (c *Call) wait(ctx context.Context, ch charge) error {
	t, patience := ch.tenant, Patience
	if deadline, ok := ctx.Deadline(); ok {
		patience = max(0, min(patience, time.Until(deadline)/2))
	}
	delay, err := t.reserve(ch, patience)
	if err != nil {
		return err
	}
	c.add(ch)
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			c.Refund()
			return &meta.Throttled{RetryAfter: delay, Why: "the request ended while it waited for the quota of namespace " + t.name}
		}
	}
	return nil
}

// Batch counts one of several batches of the call as a request, as in an append session. [Call.Admit]
// has counted the first. The client should be slowed down by the returned time.
func (c *Call) Batch(t *Tenant) time.Duration {
	c.mu.Lock()
	first := !c.appended
	c.appended = true
	c.mu.Unlock()
	if first {
		return 0
	}
	return t.Charge(Requests, 1)
}

// Store is [Tenant.Store] that [Call.Refund] undoes.
func (c *Call) Store(ctx context.Context, t *Tenant, n int64) error {
	err := t.Store(ctx, n)
	if err == nil {
		c.add(charge{tenant: t, resource: StoredBytes, n: n})
	}
	return err
}

func (c *Call) add(ch charge) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.charges = append(c.charges, ch)
}

// Changes notes that the call may create or delete streams or records of a tenant, whose
// measurement is then outdated.
func (c *Call) Changes(t *Tenant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changed = t
}

// Refund returns the charges so far, because another broker serves the request.
func (c *Call) Refund() {
	c.drain(func(ch charge) {
		if ch.resource == StoredBytes {
			ch.tenant.unstore(ch.n)
		} else {
			ch.tenant.take(ch, -ch.n, 0)
		}
	})
}

// Settle makes the charges so far final, and adds them to the tenant's usage.
func (c *Call) Settle() {
	c.drain(func(ch charge) {
		if m := &ch.tenant.meters[ch.resource]; ch.resource != StoredBytes {
			m.advance()
			m.count(ch.n)
		}
	})
}

// drain removes all charges. It calls f for each, under the lock of its tenant.
func (c *Call) drain(f func(charge)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ch := range c.charges {
		ch.tenant.mu.Lock()
		f(ch)
		ch.tenant.mu.Unlock()
	}
	c.charges = nil
}

// Connected reports whether the call counts toward a tenant's connections.
func (c *Call) Connected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connected != nil
}

// End settles the charges and stops counting the call's connection.
func (c *Call) End() {
	c.Settle()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.connected != nil {
		c.connected.disconnect(c.Connection)
	}
	if c.changed != nil {
		c.changed.outdate()
	}
	c.connected, c.changed = nil, nil
}
