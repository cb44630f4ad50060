package load

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
)

func holdsAll(meta.ShardID) bool { return true }

func TestMeterFindsTheRateAndForgetsIt(t *testing.T) {
	const rate = 100_000
	for _, c := range []struct{ every, during time.Duration }{
		{time.Second, 30 * time.Second},
		{time.Second, time.Hour},
		{time.Minute, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			var m Meter
			for range c.during / c.every {
				m.Add(meta.ShardID{}, rate*int(c.every.Seconds()))
				time.Sleep(c.every)
			}
			if got := m.Busiest(holdsAll); len(got) != 1 || got[0].Rate < 0.94*rate || got[0].Rate > 1.06*rate {
				t.Errorf("writes every %v for %v are measured as %v, want about %d", c.every, c.during, got, rate)
			}
			time.Sleep(time.Hour)
			if got := m.Busiest(holdsAll); len(got)+len(m.shards) > 0 {
				t.Errorf("after an idle hour the meter reports %v and has %d entries, want none", got, len(m.shards))
			}
		})
	}
}

func TestMeterIsBoundedAndKeepsTheBusiest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		busy, moved := meta.ShardID{Shard: 1}, meta.ShardID{Shard: 2}
		m.Add(busy, 10*Quantum)
		m.Add(moved, 20*Quantum)
		for i := range meta.Incarnation(3 * maxMeasured) {
			m.Add(meta.ShardID{Incarnation: i}, Quantum)
		}
		if len(m.shards) > maxMeasured {
			t.Errorf("the meter has %d entries, want at most %d", len(m.shards), maxMeasured)
		}
		got := m.Busiest(func(id meta.ShardID) bool { return id != moved })
		if len(got) != maxReported || got[0].ID != busy {
			t.Errorf("%d shards are reported, first %v, want %d, first %v", len(got), got[0].ID, maxReported, busy)
		}
	})
}

func TestRatesIgnoreAReplicaThatHasJustCaughtUp(t *testing.T) {
	old := Report{Shards: []Shard{{Rate: 5000, MeasuredFor: time.Hour}}}
	added := Report{Shards: []Shard{{Rate: 900_000, MeasuredFor: time.Second}}}
	if got := Rates([]Report{added, old, added})[meta.ShardID{}]; got != 5000 {
		t.Errorf("rate = %d, want 5000", got)
	}
}
