package broker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// Rate is a rate of appends, per second.
type Rate struct{ Records, Bytes float64 }

// Plus returns the sum of two rates.
func (r Rate) Plus(o Rate) Rate { return Rate{r.Records + o.Records, r.Bytes + o.Bytes} }

// maxMeters bounds the measurements under way, because each adds work to every append.
const maxMeters = 16

// meter counts the appends of one measurement.
type meter struct{ counts map[meta.StreamName]Rate }

// meters counts appends by stream while a measurement is under way. At other times an append
// costs one atomic load, and a stream costs no memory. No other lock is taken under mu.
type meters struct {
	on     atomic.Bool
	mu     sync.Mutex
	active map[*meter]struct{}
}

func (m *meters) appended(stream meta.StreamName, records, bytes int64) {
	if !m.on.Load() || stream.Internal() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for one := range m.active {
		one.counts[stream] = one.counts[stream].Plus(Rate{float64(records), float64(bytes)})
	}
}

// start begins a measurement, or returns nil if too many are under way.
func (m *meters) start() *meter {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.active) >= maxMeters {
		return nil
	}
	if m.active == nil {
		m.active = map[*meter]struct{}{}
	}
	one := &meter{map[meta.StreamName]Rate{}}
	m.active[one] = struct{}{}
	m.on.Store(true)
	return one
}

func (m *meters) stop(one *meter) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.active, one)
	m.on.Store(len(m.active) > 0)
}

// MeasureRates waits for period and returns, by stream, the rates of the appends that this broker
// accepted as a leader meanwhile.
func (b *Broker) MeasureRates(ctx context.Context, period time.Duration) (map[meta.StreamName]Rate, error) {
	began, one := time.Now(), b.events.meters.start()
	if one == nil {
		return nil, meta.Errorf(meta.ErrExhausted, "broker %s is already measuring rates for %d callers: try again later", b.self.Broker, maxMeters)
	}
	job.Sleep(ctx, period)
	b.events.meters.stop(one)
	seconds := time.Since(began).Seconds()
	for stream, count := range one.counts {
		one.counts[stream] = Rate{count.Records / seconds, count.Bytes / seconds}
	}
	return one.counts, context.Cause(ctx)
}

// Leading counts the shards that this broker serves as their leader.
func (b *Broker) Leading() int { return int(b.leading.Load()) }
