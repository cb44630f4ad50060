package broker

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

// These are percentages of the heap's limit. New streams are refused first, because their rows stay in
// memory and would otherwise leave nothing for the streams that exist.
const slowAt, refuseStreamsAt, refuseAllAt = memory.SlowAt, memory.RefuseStreamsAt, memory.RefuseSessionsAt

const (
	// maxMemoryWait is the delay of a new stream just before new streams are refused.
	maxMemoryWait = 500 * time.Millisecond
	// remeasureEvery is the longest time for which a shortage is believed without a garbage collection.
	remeasureEvery = 15 * time.Second
)

// Heap is the memory of the broker's process.
type Heap interface {
	// Usage returns the bytes that survived the last garbage collection, and their limit or 0.
	Usage() (used, limit int64)
	// Remeasure collects garbage unless that has happened within the given time.
	Remeasure(within time.Duration)
}

// memoryGuard keeps a broker whose heap is nearly full from taking on more. It ends nothing.
type memoryGuard struct {
	heap     Heap
	accounts *memory.Controller
	percent  atomic.Int64
	ratio    atomic.Uint64 // The bits of a float64. On a large machine, the percentage is 0.
	refusals prometheus.Counter
}

func (g *memoryGuard) start(b *Broker) {
	g.refusals = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "varve_memory_refusals_total", Help: "New streams, wake-ups and sessions that were refused because memory was short.",
	})
	b.events.metrics.MustRegister(g.refusals, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "varve_memory_used_ratio", Help: "The live heap as a fraction of its limit.",
	}, func() float64 { return math.Float64frombits(g.ratio.Load()) }))
	g.accounts = b.opts.Memory
	g.accounts.Account(memory.LogCache).ShrinkWith(b.log.ShrinkCache)
	if g.heap = b.opts.Heap; g.heap != nil {
		b.opts.Group.Go("memory", job.Periodic{Name: job.Memory, Pass: g.measure, Next: g.interval}.Run)
	}
}

// measure is one pass of the job.
func (g *memoryGuard) measure(context.Context) error {
	used, limit := g.heap.Usage()
	if limit == 0 {
		return job.End(nil)
	}
	g.percent.Store(100 * used / limit)
	g.ratio.Store(math.Float64bits(float64(used) / float64(limit)))
	short := g.accounts.Step(used)
	if short || g.percent.Load() >= slowAt {
		g.heap.Remeasure(remeasureEvery) // A broker that refuses work makes too little garbage to notice free memory.
	}
	return nil
}

// interval is the time until the next measurement. It is longer while no burst could fill the heap in that time.
func (g *memoryGuard) interval() time.Duration {
	const plenty = 4 << 30
	if used, limit := g.heap.Usage(); limit-used >= plenty {
		return 2 * time.Second
	}
	return time.Second / 4
}

// shortage rises from 0 at slowAt to 1 at refuseStreamsAt.
func (g *memoryGuard) shortage() float64 {
	return min(max(float64(g.percent.Load()-slowAt)/(refuseStreamsAt-slowAt), 0), 1)
}

// refuseFrom returns a retryable error if the heap is as full as the given percentage.
func (g *memoryGuard) refuseFrom(percent int64, what string) error {
	if g.percent.Load() < percent {
		return nil
	}
	g.refusals.Inc()
	return &meta.Throttled{RetryAfter: time.Second, Why: "the broker is close to its memory limit and " + what}
}

// MemoryProblem describes a shortage of memory, or returns "".
func (b *Broker) MemoryProblem() string {
	percent := b.memory.percent.Load()
	if percent < slowAt {
		return ""
	}
	return fmt.Sprintf("the heap uses %d%% of its part of the memory limit, and the broker refuses new streams from %d%% and new sessions from %d%%: "+
		"raise --memory-limit and the limit of its container, or delete streams that are not needed", percent, refuseStreamsAt, refuseAllAt)
}

// admitStream delays or refuses the creation of a stream. Written says that an append follows.
func (b *Broker) admitStream(ctx context.Context, name meta.StreamName, written bool) error {
	if short := b.memory.shortage(); short > 0 && !name.Internal() {
		if _, err := b.opts.Catalog.Stream(ctx, name); err == nil {
			return nil // Applications make sure at their start that their streams exist.
		}
		job.Sleep(ctx, time.Duration(short*short*float64(maxMemoryWait)))
		if err := b.memory.refuseFrom(refuseStreamsAt, "creates no streams"); err != nil {
			return err
		}
	}
	if written {
		b.evictor.admit(ctx)
	}
	return nil
}

type admittedKey struct{}

// AdmitSession refuses a new session while memory is short. Otherwise it returns a context
// with which the session can wake its shard even if memory becomes short later.
func (b *Broker) AdmitSession(ctx context.Context) (context.Context, error) {
	return context.WithValue(ctx, admittedKey{}, true), b.memory.refuseFrom(refuseAllAt, "opens no sessions")
}

// shardForClient is [Broker.shard], but wakes no shard while memory is short. Trims, commits, retention
// and repairs do not use it, because they finish work or free resources.
func (b *Broker) shardForClient(ctx context.Context, id meta.ShardID) (*shard, error) {
	if b.memory.percent.Load() >= refuseAllAt && !id.Stream.Internal() && ctx.Value(admittedKey{}) == nil && b.shards.find(id) == nil {
		row, err := b.opts.Catalog.Shard(ctx, id)
		if err == nil && row.State != catalog.ShardServed {
			err = b.memory.refuseFrom(refuseAllAt, "wakes no shards")
		}
		if err != nil {
			return nil, err
		}
	}
	return b.shard(ctx, id)
}
