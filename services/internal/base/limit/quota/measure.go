package quota

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const (
	// rowsRest is for how long the measurements of bytes reuse a count of the rows.
	rowsRest = time.Minute
	// reportSteps is how many steps of a scan a report may take.
	reportSteps = 10
)

// gauge makes the measurements of one tenant. They do not overlap.
type gauge struct {
	ledger
	rows      catalog.Usage
	countedAt time.Time
}

// measure measures the stored bytes if sizes is set, and counts the rows as far as the tenant's limits need that.
func (g *gauge) measure(ctx context.Context, t *Tenant, sizes bool) (m Measurement, err error) {
	if !sizes {
		g.reset()
	} else if m, err = g.ledger.measure(ctx); err != nil {
		return m, err
	}
	if m.Partial || m.Counted && max(t.Limit(Shards), t.Limit(Queues), t.Limit(Names)) == 0 {
		return m, nil
	}
	if !sizes || time.Since(g.countedAt) >= rowsRest {
		rows, err := g.catalog.Quotas().RecentUsage(ctx, g.namespace)
		if _, counting := errors.AsType[*meta.Throttled](err); counting {
			return m, nil
		}
		if err != nil {
			return m, err
		}
		g.rows, g.countedAt = rows, time.Now()
	}
	if !m.Counted {
		m.Streams = g.rows.Streams
	}
	m.Rows, m.Counted = g.rows, true
	return m, nil
}

// follow starts the watch of the shards, which all large namespaces share, unless it runs already.
func (r *Registry) follow(ctx context.Context) error {
	at, err := r.catalog.Revision(ctx)
	if err != nil {
		return err
	}
	select {
	case r.followFrom <- at:
	default:
	}
	return nil
}

// followShards passes the changes of shards on to the ledgers, once one needs them.
func (r *Registry) followShards(ctx context.Context) error {
	select {
	case at := <-r.followFrom:
		r.catalog.FollowRows(ctx, catalog.AreaShards, at, r.shardChanged, func(error) { r.errors.Add(1) })
	case <-ctx.Done():
	}
	return nil
}

func (r *Registry) shardChanged(c catalog.RowChange) {
	accounts := *r.accounts.Load()
	if c.Name == (meta.StreamName{}) {
		for _, t := range accounts {
			t.gauge.noteChange(c.Name)
		}
		return
	}
	if t := accounts[c.Name.Account()]; t != nil && t.gauge.noteChange(c.Name) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.startMeasurement()
	}
}

// Report measures a namespace for a client, which need not have a quota. It reads about 10,000 streams at most. For
// a larger namespace it returns the tenant's last measurement, and without one it counts the other shards as unmeasured.
func (r *Registry) Report(ctx context.Context, namespace string) (m Measurement, err error) {
	if m.Rows, err = r.catalog.Quotas().RecentUsage(ctx, namespace); err != nil {
		return m, err
	}
	m.Streams = m.Rows.Streams
	if t := r.Tenant(namespace); t != nil && m.Streams > reportSteps*stepPages*measuredPage {
		t.refresh()
		if last, ok := t.lastComplete(); ok {
			m.Bytes, m.Unmeasured = last.Bytes, last.Unmeasured
			return m, nil
		}
	}
	l := &ledger{catalog: r.catalog, namespace: namespace, sizes: r.sizes}
	l.beginScan()
	for i := 0; i < reportSteps && l.scan != nil; i++ {
		if err := l.step(ctx, &m); err != nil {
			return m, err
		}
	}
	if m.Bytes = l.shards.total; l.scan != nil {
		m.Unmeasured += max(m.Rows.Shards, l.scan.shards+1) - l.scan.shards
	}
	return m, nil
}
