package broker

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
)

// clocks are the other brokers' wall clocks, as they told: their time, in microseconds,
// when this broker's moment was 0. The map is replaced, never changed.
//
// Append times never go back, so one batch that is dated next year dates all that follow.
// A leader whose clock is far off its members' therefore dates records by their median,
// and expires nothing. Two brokers alone can't tell whose clock is wrong by comparing them.
type clocks struct {
	atomic.Pointer[map[meta.BrokerID]int64]
}

// mostOff is how far a clock may be off the median of its shard's members'.
const mostOff = time.Minute

// heard notes what another broker's clock says. It has one caller at a time for each broker.
func (c *clocks) heard(id meta.BrokerID, says meta.Micros, now moment) {
	for {
		old := c.Load()
		next := map[meta.BrokerID]int64{}
		if old != nil {
			for k, v := range *old {
				next[k] = v
			}
		}
		next[id] = int64(says) - time.Duration(now).Microseconds()
		if c.CompareAndSwap(old, &next) {
			return
		}
	}
}

// off is how far a clock is ahead of the median of itself and others'.
func (c *clocks) off(says meta.Micros, now moment, others []meta.BrokerID) time.Duration {
	known := c.Load()
	if known == nil {
		return 0
	}
	var few [8]int64
	ahead := few[:1] // this one is 0 ahead of itself
	for _, id := range others {
		if zero, ok := (*known)[id]; ok {
			ahead = append(ahead, int64(says)-zero-time.Duration(now).Microseconds())
		}
	}
	slices.Sort(ahead)
	middle := ahead[len(ahead)/2]
	if below := ahead[(len(ahead)-1)/2]; below >= 0 {
		middle = below // of two in the middle the one that is nearer to this clock
	}
	return time.Duration(middle) * time.Microsecond
}

// outlier returns how far a clock is ahead of the median, or 0 if that is within mostOff.
func (c *clocks) outlier(now clockReading, others []meta.BrokerID) time.Duration {
	if off := c.off(now.wall, now.at, others); off.Abs() > mostOff {
		return off
	}
	return 0
}

// agrees reports whether a clock is close to the median and to at least one other broker's.
func (c *clocks) agrees(now clockReading, others []meta.BrokerID) bool {
	known := c.Load()
	return known != nil && c.outlier(now, others) == 0 && slices.ContainsFunc(others, func(id meta.BrokerID) bool {
		zero, ok := (*known)[id]
		return ok && now.jumpSince(clockReading{wall: meta.Micros(zero)}).Abs() <= mostOff
	})
}

// otherBrokers lists the registered brokers without this one.
func (b *Broker) otherBrokers() (others []meta.BrokerID) {
	for _, row := range b.near.all() {
		if row.ID != b.self.Broker {
			others = append(others, row.ID)
		}
	}
	return others
}

// judgeClock tells people when this machine's clock is off all others', and when it is right again.
func (b *Broker) judgeClock() {
	off := b.clocks.off(meta.MicrosOf(b.opts.Now()), b.moment(), b.otherBrokers())
	wrong := off.Abs() > mostOff
	switch {
	case wrong == b.strayed:
	case wrong:
		b.opts.Logger.Warn("this machine's clock is off the other brokers': correct it; until then it expires no records by age", "ahead", off)
	default:
		b.opts.Logger.Info("this machine's clock is right again")
	}
	b.strayed = wrong
}
