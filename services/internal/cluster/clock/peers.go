package clock

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
)

// maxPeerSkew is how far a clock may be from the median of its peers' clocks.
const maxPeerSkew = time.Minute

// peerClocks holds the wall clocks of the other brokers. A leader whose clock is far from those
// of a shard's replicas dates records by their median and expires nothing. Two brokers alone
// cannot tell by comparison which of their clocks is wrong.
type peerClocks struct {
	// origins has each broker's wall time, in microseconds, at this guard's instant 0.
	// The map is replaced, never changed.
	origins atomic.Pointer[map[meta.BrokerID]int64]
	warned  atomic.Bool // the log says that this broker's clock is off
}

func (p *peerClocks) observe(id meta.BrokerID, wall meta.Micros, now instant) {
	for {
		old := p.origins.Load()
		next := map[meta.BrokerID]int64{}
		if old != nil {
			maps.Copy(next, *old)
		}
		next[id] = int64(wall) - time.Duration(now).Microseconds()
		if p.origins.CompareAndSwap(old, &next) {
			return
		}
	}
}

// outlier returns how far this clock is ahead of the median of itself and the others, or 0 if
// that is within maxPeerSkew.
func (p *peerClocks) outlier(now reading, others []meta.BrokerID) time.Duration {
	origins := p.origins.Load()
	if origins == nil || len(others) == 0 {
		return 0
	}
	var buf [8]int64
	ahead := buf[:1] // This clock is 0 ahead of itself.
	for _, id := range others {
		if origin, ok := (*origins)[id]; ok {
			ahead = append(ahead, int64(now.wall)-origin-time.Duration(now.at).Microseconds())
		}
	}
	slices.Sort(ahead)
	median := ahead[len(ahead)/2]
	if lower := ahead[(len(ahead)-1)/2]; lower >= 0 {
		median = lower // Of two middle values, use the one that is closer to this clock.
	}
	if skew := time.Duration(median) * time.Microsecond; skew.Abs() > maxPeerSkew {
		return skew
	}
	return 0
}

// agrees reports whether this clock is close to the median and to at least one other broker's.
func (p *peerClocks) agrees(now reading, others []meta.BrokerID) bool {
	origins := p.origins.Load()
	return origins != nil && p.outlier(now, others) == 0 && slices.ContainsFunc(others, func(id meta.BrokerID) bool {
		origin, ok := (*origins)[id]
		return ok && now.jumpSince(reading{wall: meta.Micros(origin)}).Abs() <= maxPeerSkew
	})
}

// Lead returns how far this clock is ahead of the slowest of the other brokers' clocks, from 0 to
// [Tolerance]. It includes the delay of that broker's last report.
func (g *Guard) Lead() (lead time.Duration) {
	origins, now := g.peers.origins.Load(), g.read()
	if origins == nil {
		return 0
	}
	for _, id := range g.otherBrokers() {
		if origin, ok := (*origins)[id]; ok {
			lead = max(lead, now.jumpSince(reading{wall: meta.Micros(origin)}))
		}
	}
	return min(lead, Tolerance)
}

// Observe records the wall time that another broker has just reported.
func (g *Guard) Observe(id meta.BrokerID, wall meta.Micros) { g.peers.observe(id, wall, g.instant()) }

// LogSkew logs a message when this clock begins or ceases to differ from the other brokers' clocks.
func (g *Guard) LogSkew() {
	ahead := g.peers.outlier(g.read(), g.otherBrokers())
	switch wrong := ahead != 0; {
	case g.peers.warned.Swap(wrong) == wrong:
	case wrong:
		g.opts.Logger.Warn("this machine's clock is off the other brokers' clocks: correct it; until then this broker expires no records by age", "ahead", ahead)
	default:
		g.opts.Logger.Info("this machine's clock is right again")
	}
}

// otherBrokers lists the registered brokers without this one.
func (g *Guard) otherBrokers() (others []meta.BrokerID) {
	for _, row := range g.opts.Brokers() {
		if row.ID != g.opts.Broker {
			others = append(others, row.ID)
		}
	}
	return others
}
