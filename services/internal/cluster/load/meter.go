package load

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// Quantum is how many bytes a replica collects before it calls [Meter.Add]. That keeps small
	// appends away from the meter's lock, and quiet shards out of its memory.
	Quantum = 32 << 10

	// memory is the time constant of the moving average. It is long enough to even out bursts.
	memory = 10 * time.Minute
	// shortestPeriod keeps the first bytes of a shard from counting as a high rate.
	shortestPeriod = 30 * time.Second
	// idleRate is the rate, in bytes per second, below which a shard is forgotten.
	idleRate = 1 << 10

	maxMeasured = 4096
	maxReported = 256
)

// Shard is the load of one replica.
type Shard struct {
	ID          meta.ShardID
	Rate        int64 // Bytes per second.
	MeasuredFor time.Duration
}

// Report is the load of one broker.
type Report struct {
	Appended uint64  // The bytes that it has accepted as a leader since it started.
	Shards   []Shard // Its busiest replicas, busiest first.
}

// Rates returns the bytes per second of each reported shard. The replica that has measured for the
// longest time counts, because a newer one has also measured the bytes with which it caught up.
func Rates(reports []Report) map[meta.ShardID]int64 {
	rates, longest := map[meta.ShardID]int64{}, map[meta.ShardID]time.Duration{}
	for _, report := range reports {
		for _, s := range report.Shards {
			if s.MeasuredFor >= longest[s.ID] {
				rates[s.ID] = s.Rate
				longest[s.ID] = s.MeasuredFor
			}
		}
	}
	return rates
}

// average is an exponential moving average.
type average struct {
	bytes       float64 // Each byte is weighted by its age at the time last.
	first, last time.Time
}

func decay(age time.Duration) float64 { return math.Exp(-age.Seconds() / memory.Seconds()) }

// rate does not take the time before the first byte for idle, since it may not have been measured.
func (a *average) rate(now time.Time) int64 {
	period := max(now.Sub(a.first), shortestPeriod)
	weightedSeconds := memory.Seconds() * (1 - decay(period))
	return int64(a.bytes * decay(now.Sub(a.last)) / weightedSeconds)
}

// Meter measures the replicas of one broker. Its zero value is ready for concurrent use.
type Meter struct {
	mu     sync.Mutex
	shards map[meta.ShardID]*average
}

// Add counts bytes that were written to a shard.
func (m *Meter) Add(id meta.ShardID, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	a := m.shards[id]
	if a == nil {
		if m.shards == nil {
			m.shards = map[meta.ShardID]*average{}
		}
		if len(m.shards) >= maxMeasured {
			m.keepBusiest(maxMeasured/2, now)
		}
		a = &average{first: now, last: now}
		m.shards[id] = a
	}
	a.bytes = a.bytes*decay(now.Sub(a.last)) + float64(bytes)
	a.last = now
}

// Busiest returns the busiest shards that the broker still holds, and forgets those that it does not.
func (m *Meter) Busiest(holds func(meta.ShardID) bool) (busiest []Shard) {
	m.mu.Lock()
	all := m.keepBusiest(maxMeasured, time.Now())
	m.mu.Unlock()
	for _, s := range all {
		if !holds(s.ID) {
			m.forget(s.ID)
		} else if len(busiest) < maxReported {
			busiest = append(busiest, s)
		}
	}
	return busiest
}

func (m *Meter) forget(id meta.ShardID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.shards, id)
}

// keepBusiest returns at most limit shards, none of them idle, and forgets the others. m.mu is held.
func (m *Meter) keepBusiest(limit int, now time.Time) (kept []Shard) {
	all := make([]Shard, 0, len(m.shards))
	for id, a := range m.shards {
		all = append(all, Shard{ID: id, Rate: a.rate(now), MeasuredFor: now.Sub(a.first)})
	}
	slices.SortFunc(all, func(a, b Shard) int { return cmp.Compare(b.Rate, a.Rate) })
	for i, s := range all {
		if i < limit && s.Rate >= idleRate {
			kept = all[:i+1]
		} else {
			delete(m.shards, s.ID)
		}
	}
	return kept
}
