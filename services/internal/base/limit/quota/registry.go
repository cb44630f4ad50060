package quota

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

const measureWorkers = 4

// Registry holds the tenants of one broker. It is safe for concurrent use, and is a
// prometheus.Collector.
type Registry struct {
	catalog      *catalog.Catalog
	sizes        Sizes
	followFrom   chan meta.Revision // Its first element starts the watch of the shards.
	measurements *job.Queue
	errors       atomic.Uint64
	metrics      descriptions

	tenants  atomic.Pointer[map[string]*Tenant] // The map is replaced, never changed.
	accounts atomic.Pointer[map[string]*Tenant] // The same tenants by [meta.StreamName.Account].
	turn     chan struct{}                      // Holds one element during a reload.
}

// NewRegistry returns a registry without tenants. It starts no goroutine.
func NewRegistry(c *catalog.Catalog, sizes Sizes) *Registry {
	r := &Registry{catalog: c, sizes: sizes, followFrom: make(chan meta.Revision, 1), turn: make(chan struct{}, 1), metrics: describe()}
	r.measurements = job.NewQueue(job.QueueOptions{Name: job.Quotas, Workers: measureWorkers})
	r.tenants.Store(new(map[string]*Tenant))
	r.accounts.Store(new(map[string]*Tenant))
	return r
}

// Tenant returns the tenant of a namespace, or nil if the namespace has no quota.
func (r *Registry) Tenant(namespace string) *Tenant { return (*r.tenants.Load())[namespace] }

// Run follows the catalog and makes measurements until ctx ends. While the catalog cannot be read,
// the last known quotas apply.
func (r *Registry) Run(ctx context.Context) error {
	var read meta.Revision
	count := func(ctx context.Context, err error) error {
		if err != nil && ctx.Err() == nil {
			r.errors.Add(1)
		}
		return err
	}
	follow := job.Periodic{
		Name: job.Quotas, Retry: job.Constant(time.Second),
		Pass: func(ctx context.Context) (err error) {
			read, err = r.Reload(ctx)
			return count(ctx, err)
		},
		Await: func(ctx context.Context) error { return count(ctx, r.catalog.Quotas().Await(ctx, read)) },
	}
	return job.RunAll(ctx, follow.Run, r.measurements.Run, r.followShards)
}

// measurementKey identifies a measurement in the queue. A namespace whose quota is set again has a new tenant.
type measurementKey struct{ tenant *Tenant }

func (k measurementKey) String() string { return "measuring namespace " + k.tenant.name }

// queueMeasurement does not block. A measurement that fails is repeated only when it is needed again.
func (r *Registry) queueMeasurement(t *Tenant) {
	r.measurements.Add(measurementKey{t}, func(ctx context.Context) error {
		err := t.runMeasurement(ctx, func(ctx context.Context, _ string, sizes bool) (Measurement, error) {
			return t.gauge.measure(ctx, t, sizes)
		})
		if err != nil && ctx.Err() == nil {
			r.errors.Add(1)
		}
		return err
	})
}

// Reload reads the quotas from the catalog and applies them. It returns the revision that it read.
func (r *Registry) Reload(ctx context.Context) (meta.Revision, error) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	rows, at, err := r.catalog.Quotas().List(ctx)
	if at == 0 {
		return 0, err
	}
	next := make(map[string]*Tenant, len(rows))
	accounts := make(map[string]*Tenant, len(rows))
	for _, row := range rows {
		t := r.Tenant(row.Namespace)
		if t == nil {
			t = &Tenant{name: row.Namespace, measure: r.queueMeasurement, connections: map[string]int{}}
			t.gauge = &gauge{ledger: ledger{catalog: r.catalog, namespace: row.Namespace, sizes: r.sizes, follow: r.follow}}
		}
		t.setQuota(row.Quota)
		next[row.Namespace] = t
		accounts[meta.StreamName{Namespace: row.Namespace}.Account()] = t
	}
	r.accounts.Store(&accounts)
	r.tenants.Store(&next)
	return at, err
}
