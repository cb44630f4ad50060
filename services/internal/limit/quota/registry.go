package quota

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
)

const measureWorkers = 4

// Measure returns the number of streams of a namespace and, if sizes is set, its stored bytes.
type Measure func(ctx context.Context, namespace string, sizes bool) (Measurement, error)

// Registry holds the tenants of one broker. It is safe for concurrent use, and is a
// prometheus.Collector.
type Registry struct {
	catalog      *catalog.Catalog
	measure      Measure
	measurements *job.Queue
	errors       atomic.Uint64
	metrics      descriptions

	tenants atomic.Pointer[map[string]*Tenant] // The map is replaced, never changed.
	turn    chan struct{}                      // Holds one element during a reload.
}

// NewRegistry returns a registry without tenants. It starts no goroutine.
func NewRegistry(c *catalog.Catalog, measure Measure) *Registry {
	r := &Registry{catalog: c, measure: measure, turn: make(chan struct{}, 1), metrics: describe()}
	r.measurements = job.NewQueue(job.QueueOptions{Name: job.Quotas, Workers: measureWorkers})
	r.tenants.Store(new(map[string]*Tenant))
	return r
}

// Tenant returns the tenant of a namespace, or nil if the namespace has no quota.
func (r *Registry) Tenant(namespace string) *Tenant { return (*r.tenants.Load())[namespace] }

// Run follows the catalog and makes measurements until ctx ends. While the catalog cannot be read,
// the last known quotas apply.
func (r *Registry) Run(ctx context.Context) error {
	var read catalog.Revision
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
		Await: func(ctx context.Context) error { return count(ctx, r.catalog.AwaitQuotas(ctx, read)) },
	}
	return job.RunAll(ctx, follow.Run, r.measurements.Run)
}

// measurementKey identifies a measurement in the queue. A namespace whose quota is set again has a new tenant.
type measurementKey struct{ tenant *Tenant }

func (k measurementKey) String() string { return "measuring namespace " + k.tenant.name }

// queueMeasurement does not block. A measurement that fails is repeated only when it is needed again.
func (r *Registry) queueMeasurement(t *Tenant) {
	r.measurements.Add(measurementKey{t}, func(ctx context.Context) error {
		err := t.runMeasurement(ctx, r.measure)
		if err != nil && ctx.Err() == nil {
			r.errors.Add(1)
		}
		return err
	})
}

// Reload reads the quotas from the catalog and applies them. It returns the revision that it read.
func (r *Registry) Reload(ctx context.Context) (catalog.Revision, error) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	rows, at, err := r.catalog.Quotas(ctx)
	if at == 0 {
		return 0, err
	}
	next := make(map[string]*Tenant, len(rows))
	for _, row := range rows {
		t := r.Tenant(row.Namespace)
		if t == nil {
			t = &Tenant{name: row.Namespace, measure: r.queueMeasurement, connections: map[string]int{}}
		}
		t.setQuota(row.Quota)
		next[row.Namespace] = t
	}
	r.tenants.Store(&next)
	return at, err
}
