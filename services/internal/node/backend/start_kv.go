package backend

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/services/internal/base/run"
)

// Starting runs a broker's start, whose calls to the catalog outlast an election. It is called once.
func (b *Backend) Starting(ctx context.Context, open func(context.Context) error) error {
	failures := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_start_catalog_failures_total", Help: "Calls to the catalog that failed while the broker started.",
	})
	b.opts.Registry.MustRegister(failures)
	retry := func() bool {
		failures.Inc()
		return b.Etcd == nil || b.Etcd.Err() == nil
	}
	return run.Start{Limit: max(startWait, b.opts.Config.Catalog.Wait), Logger: b.opts.Logger, Retry: retry}.Run(ctx, open)
}

// startKV repeats the calls that have the context of [Backend.Starting], and passes all others on.
type startKV struct {
	kvstore.KV
	seen *atomic.Int64 // the newest revision in any answer
}

func (k startKV) see(revision meta.Revision) {
	if seen := k.seen.Load(); int64(revision) > seen {
		k.seen.CompareAndSwap(seen, int64(revision)) // After a race it is lower than it could be, which is safe.
	}
}

func (k startKV) Get(ctx context.Context, key string) (kv kvstore.KeyValue, found bool, at meta.Revision, err error) {
	err = run.RetryAtStart(ctx, func() error {
		kv, found, at, err = k.KV.Get(ctx, key)
		return err
	})
	k.see(at)
	return kv, found, at, err
}

func (k startKV) Range(ctx context.Context, r kvstore.RangeRequest) (page kvstore.Page, err error) {
	err = run.RetryAtStart(ctx, func() error {
		page, err = k.KV.Range(ctx, r)
		return err
	})
	k.see(page.Revision)
	return page, err
}

func (k startKV) ComparesRanges() bool {
	r, ok := k.KV.(kvstore.RangeComparer)
	return ok && r.ComparesRanges()
}

// Lease may leave unused leases behind, which expire.
func (k startKV) Lease(ctx context.Context, ttl time.Duration) (id kvstore.LeaseID, err error) {
	err = run.RetryAtStart(ctx, func() error {
		id, err = k.KV.Lease(ctx, ttl)
		return err
	})
	return id, err
}

// Commit also repeats a transaction whose answer was lost. If that was applied, the repetition looks like a lost
// race. Every write of a start then reads again and accepts its own result, as it must after a crash.
func (k startKV) Commit(ctx context.Context, t kvstore.Transaction) (result kvstore.Result, err error) {
	var unknown error
	err = run.RetryAtStart(ctx, func() error {
		if result, err = k.KV.Commit(ctx, t); errors.Is(err, meta.ErrUnknown) {
			unknown = err
		}
		return err
	})
	if err != nil && unknown != nil { // Any other error would promise that nothing was applied.
		err = unknown
	}
	k.see(result.Revision)
	return result, err
}
