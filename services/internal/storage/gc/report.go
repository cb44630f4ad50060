package gc

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/tiering"
)

// The values of the label "operation" of the failure counter.
const (
	opDelete    = "delete"
	opScan      = "scan"
	opPurge     = "purge"
	opTombstone = "tombstone"
	opNotes     = "notes"
	opAudit     = "audit"
)

// logEvery is how often the failures of one operation are logged. All of them are counted.
const logEvery = 10 * time.Minute

// reporter turns events into metrics and a bounded number of log lines.
type reporter struct {
	logger        *slog.Logger
	store         *tiering.Store
	failures      *prometheus.CounterVec
	scans, purges prometheus.Counter
	slow          sync.Once

	mu     sync.Mutex
	logged map[string]time.Time // by operation
}

func newReporter(o Options) *reporter {
	r := &reporter{
		logger: o.Logger, store: o.Store, logged: map[string]time.Time{},
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "varve_gc_failures_total", Help: "Steps of garbage collection that failed and are tried again, by operation.",
		}, []string{"operation"}),
		scans:  prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_gc_scans_total", Help: "Times that the objects of a shard were listed to find garbage."}),
		purges: prometheus.NewCounter(prometheus.CounterOpts{Name: "varve_gc_purges_total", Help: "Purges of deleted streams that this broker finished."}),
	}
	for _, op := range []string{opDelete, opScan, opPurge, opTombstone, opNotes, opAudit} {
		r.failures.WithLabelValues(op)
	}
	if o.Metrics != nil {
		o.Metrics.MustRegister(r.failures, r.scans, r.purges)
	}
	return r
}

// failed reports the result of a step, and returns it. It returns nil for [ErrWait] and for errors caused by a shutdown.
func (r *reporter) failed(ctx context.Context, op string, err error) error {
	if err == nil || errors.Is(err, ErrWait) || errors.Is(ctx.Err(), context.Canceled) {
		return nil
	}
	r.failures.WithLabelValues(op).Inc()
	r.mu.Lock()
	last, ok := r.logged[op]
	quiet := ok && time.Since(last) < logEvery
	if !quiet {
		r.logged[op] = time.Now()
	}
	r.mu.Unlock()
	if !quiet {
		r.logger.Warn("garbage collection failed and is tried again; varve_gc_failures_total counts further failures", "operation", op, "error", err)
	}
	return err
}

// batchSize logs, once, that the store is too slow for full batches of deletes.
func (r *reporter) batchSize() {
	if keys, reduced := r.store.DeleteBatch(); reduced {
		r.slow.Do(func() {
			r.logger.Warn("the object store deletes slowly, so deletes are sent in smaller batches; varve_gc_delete_batch_keys shows the current size", "keys", keys)
		})
	}
}

func (c *Collector) registerGauges() {
	if c.opts.Metrics == nil {
		return
	}
	gauge := func(name, help string, value func() float64) {
		c.opts.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value))
	}
	purges := func() purgeSummary { return c.purger.plan.summary(time.Now()) }
	gauge("varve_gc_open_purges", "Deleted streams whose objects are still to be deleted, not counting those that snapshots keep.",
		func() float64 { return float64(purges().open) })
	gauge("varve_gc_oldest_purge_age_seconds", "For how long this broker has seen the oldest open purge.",
		func() float64 { return purges().oldest.Seconds() })
	gauge("varve_unwritten_tombstones", "Deleted streams whose tombstone this broker still has to write to the bucket. A restore would bring them back.",
		func() float64 { return float64(purges().tombstones) })
	gauge("varve_gc_queued_objects", "Objects that are proven to be garbage and wait for their grace, a reader or a delete.", func() float64 {
		objects, _ := c.queue.size()
		return float64(objects)
	})
	gauge("varve_gc_pending_scans", "Shards whose objects are still to be listed.", func() float64 {
		_, scans := c.queue.size()
		return float64(scans)
	})
	gauge("varve_gc_delete_batch_keys", "Most keys in one delete request. It falls while the object store is slow.", func() float64 {
		keys, _ := c.opts.Store.DeleteBatch()
		return float64(keys)
	})
}
