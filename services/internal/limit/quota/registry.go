package quota

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta/catalog"
)

const (
	measureWorkers = 4
	measureQueue   = 1024
)

// Measure returns the number of streams of a namespace and, if sizes is set, its stored bytes.
type Measure func(ctx context.Context, namespace string, sizes bool) (Measurement, error)

// Registry holds the tenants of one broker. It is safe for concurrent use, and is a
// prometheus.Collector.
type Registry struct {
	catalog *catalog.Catalog
	measure Measure
	logger  *slog.Logger
	queue   chan *Tenant
	errors  atomic.Uint64
	metrics descriptions

	tenants atomic.Pointer[map[string]*Tenant] // The map is replaced, never changed.
	turn    chan struct{}                      // Holds one element during a reload.
}

// NewRegistry returns a registry without tenants. It starts no goroutine.
func NewRegistry(c *catalog.Catalog, measure Measure, logger *slog.Logger) *Registry {
	r := &Registry{catalog: c, measure: measure, logger: logger, queue: make(chan *Tenant, measureQueue), turn: make(chan struct{}, 1), metrics: describe()}
	r.tenants.Store(new(map[string]*Tenant))
	return r
}

// Tenant returns the tenant of a namespace, or nil if the namespace has no quota.
func (r *Registry) Tenant(namespace string) *Tenant { return (*r.tenants.Load())[namespace] }

// Run follows the catalog and makes measurements until ctx ends. While the catalog cannot be read,
// the last known quotas apply.
func (r *Registry) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	for range measureWorkers {
		workers.Go(func() { r.measureQueued(ctx) })
	}
	for ctx.Err() == nil {
		at, err := r.Reload(ctx)
		if err == nil {
			err = r.catalog.AwaitQuotas(ctx, at)
		}
		if err != nil && ctx.Err() == nil {
			r.errors.Add(1)
			r.logger.Debug("cannot follow the quotas in the catalog; the last known ones apply", "error", err)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
		}
	}
}

func (r *Registry) measureQueued(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-r.queue:
			if err := t.runMeasurement(ctx, r.measure); err != nil && ctx.Err() == nil {
				r.errors.Add(1)
				r.logger.Warn("cannot measure a namespace for its quota; the last measurement applies", "namespace", t.name, "error", err)
			}
		}
	}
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
			t = &Tenant{name: row.Namespace, measure: r.queue, connections: map[string]int{}}
		}
		t.setQuota(row.Quota)
		next[row.Namespace] = t
	}
	r.tenants.Store(&next)
	return at, err
}
