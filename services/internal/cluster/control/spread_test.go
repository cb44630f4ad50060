package control

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/load"
)

func served(id meta.ShardID, members []meta.Member) catalog.ShardRow {
	row := catalog.ShardRow{ID: id, State: catalog.ShardServed, Leader: members[0]}
	row.Members = sorted(members)
	return row
}

// streamsOn is [placedOn] for streams of the given sizes. Their incarnations count from 0.
func streamsOn(zones string, first, replicas int, sizes ...int) layout {
	l := placedOn(zones, first, 0, replicas)
	l.rates = map[meta.ShardID]int64{}
	for i, size := range sizes {
		for shard := range uint32(size) {
			id := meta.ShardID{Incarnation: meta.Incarnation(i), Shard: shard}
			l.shards = append(l.shards, served(id, Place(id, l.brokers[:first], replicas)))
		}
	}
	return l
}

func loadsOf(l layout, counts func(meta.ShardID) bool) (held, led []int) {
	l.shards = slices.DeleteFunc(slices.Clone(l.shards), func(r catalog.ShardRow) bool { return !counts(r.ID) })
	return loads(l)
}

func gap(counts []int) int { return slices.Max(counts) - slices.Min(counts) }

func TestANewStreamIsEven(t *testing.T) {
	for _, zones := range []string{"xx", "xyz", "xxxx", "xyzw", "xyzx", "xxxxx", "xyzxyz", "xxxxxxx", "xyzxyzxyz"} {
		for size := 1; size <= meta.MaxShards; size++ {
			l := streamsOn(zones, len(zones), 3, size)
			held, led := loads(l)
			if gap(led) > 1 || zones != "xyzx" && gap(held) > 2 {
				t.Errorf("%d shards in zones %s: brokers hold %v and lead %v, want even numbers", size, zones, held, led)
			}
			l.keepTotals = true
			if p, _ := planIfUneven(l); len(p.moves) > 0 {
				t.Errorf("%d shards in zones %s, held %v: %d moves are planned, want none", size, zones, held, len(p.moves))
			}
		}
	}
}

// Shards wake or are added in any order, and each is placed by a broker whose rows may be old.
func TestAMovedStreamStaysEvenWhenShardsArePlaced(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size := rapid.IntRange(2, 40).Draw(t, "size")
		l := streamsOn("xxxx", 3, 3, size)
		l = applyMoves(t, l, planMoves(l).moves)
		l.shards = append(l.shards, make([]catalog.ShardRow, rapid.IntRange(0, 20).Draw(t, "added"))...)
		var unplaced []meta.ShardID
		for i := range l.shards {
			if i >= size || rapid.Bool().Draw(t, "hibernates") {
				l.shards[i] = catalog.ShardRow{State: catalog.ShardHibernating}
				unplaced = append(unplaced, meta.ShardID{Shard: uint32(i)})
			}
		}
		brokers := append(slices.Clone(l.brokers), catalog.BrokerRow{ID: "draining", Draining: true})
		concurrent := rapid.Bool().Draw(t, "concurrent")
		var views [][]catalog.ShardRow
		for _, id := range rapid.Permutation(unplaced).Draw(t, "order") {
			if !concurrent {
				views = nil
			}
			views = append(views, slices.Clone(l.shards))
			members := PlaceAmong(id, views[rapid.IntRange(0, len(views)-1).Draw(t, "view")], brokers, 3)
			if len(members) != 3 || slices.Contains(members, meta.Member{Broker: "draining"}) {
				t.Fatalf("members = %v, want three that do not drain", members)
			}
			l.shards[id.Shard] = served(id, members)
		}
		if held, led := loads(l); gap(led) > 1 || !concurrent && gap(held) > 2 {
			t.Fatalf("brokers hold %v and lead %v, want even numbers", held, led)
		}
	})
}

func TestAddedBrokersGetTheirShareOfEachStream(t *testing.T) {
	sizes := []int{24, 24, 64, 12, 7, 6, 4, 3, 2}
	for _, zones := range []string{"xxxx", "xyzx", "xxxxx", "xyzxyz", "xxxxxx", "xyzxyzxyz"} {
		l := streamsOn(zones, 3, 3, sizes...)
		p, _ := planIfUneven(l)
		l = applyMoves(t, l, p.moves)
		for i := range sizes {
			held, led := loadsOf(l, func(id meta.ShardID) bool { return int(id.Incarnation) == i })
			if gap(led) > 1 || zones != "xyzx" && gap(held) > 1 {
				t.Errorf("zones %s: brokers hold %v and lead %v of a stream, want even numbers", zones, held, led)
			}
		}
	}
}

// The search tries at most two transfers together, so it may rarely end one shard short of even.
func TestBusyShardsAreSpreadAndNoiseMovesNone(t *testing.T) {
	const rate = 1 << 20
	inexact := 0
	for _, zones := range []string{"xyz", "xxxx", "xyzx", "xyzxyz"} {
		for _, sizes := range [][]int{{48}, {24, 24, 24}, slices.Repeat([]int{1}, 60)} {
			for seed := range uint64(20) {
				random, each := rand.New(rand.NewPCG(seed, 0)), 1+int(seed%2)
				l := streamsOn(zones, 3, 3, sizes...)
				l.byTraffic = true
				for len(l.rates) < each*len(zones) {
					l.rates[l.shards[random.IntN(len(l.shards))].ID] = rate
				}
				l = applyMoves(t, l, planMoves(l).moves)
				_, led := loadsOf(l, func(id meta.ShardID) bool { return l.rates[id] > 0 })
				if slices.Min(led) == 0 || slices.Max(led) > each+1 {
					t.Errorf("zones %s, %d streams, seed %d: brokers lead %v busy shards, want %d each", zones, len(sizes), seed, led, each)
				}
				if gap(led) > 0 {
					inexact++
					continue
				}
				for _, id := range slices.SortedFunc(maps.Keys(l.rates), meta.ShardID.Compare) {
					l.rates[id] = rate*85/100 + random.Int64N(rate*30/100)
				}
				l.keepTotals = true
				if moves := planMoves(l).moves; len(moves) > 0 {
					t.Errorf("zones %s, %d streams, seed %d: noise causes %d moves, want none", zones, len(sizes), seed, len(moves))
				}
			}
		}
	}
	if inexact > 2 {
		t.Errorf("%d of 240 layouts are not exactly even, want at most 2", inexact)
	}
}

// The busy shards cannot be shared equally, so the traffic stays uneven and plans keep being made.
func TestNoiseMovesNothingWhereTrafficCannotBeEven(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for _, sizes := range [][]int{{24}, slices.Repeat([]int{1}, 24)} {
		for _, busy := range []int{1, 2, 3, 5, 6, 7, 9} {
			l := streamsOn("xxxx", 4, 3, sizes...)
			l.byTraffic, l.keepTotals = true, true
			for round := range 50 {
				for _, row := range l.shards[:busy] {
					l.rates[row.ID] = (900 + random.Int64N(200)) << 10
				}
				moves := planMoves(l).moves
				if round > 0 && len(moves) > 0 {
					t.Errorf("%d busy shards in %d streams: plan %d has %d moves, want none", busy, len(sizes), round, len(moves))
				}
				l = applyMoves(t, l, moves)
			}
		}
	}
}

func TestPlansWithStreamsAndTrafficConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zones := rapid.StringMatching("[xyz]{2,7}").Draw(t, "zones")
		sizes := rapid.SliceOfN(rapid.IntRange(1, 16), 1, 8).Draw(t, "sizes")
		l := streamsOn(zones, rapid.IntRange(1, len(zones)).Draw(t, "first"), rapid.IntRange(1, 5).Draw(t, "replicas"), sizes...)
		l.pinned = map[meta.ShardID]bool{}
		l.byTraffic = rapid.Bool().Draw(t, "by traffic")
		l.keepReplicas = rapid.Bool().Draw(t, "keep replicas")
		l.keepTotals = rapid.Bool().Draw(t, "keep totals")
		for i, row := range l.shards {
			l.shards[i].Leader = rapid.SampledFrom(row.Members).Draw(t, "leader")
			l.rates[row.ID] = max(0, rapid.Int64Range(-1000, 1000).Draw(t, "rate")) << 16
			l.pinned[row.ID] = rapid.IntRange(0, 9).Draw(t, "pinned") == 7
		}
		l.brokers = l.brokers[rapid.IntRange(0, 1).Draw(t, "drained"):]
		moves := planMoves(l).moves
		l = applyMoves(t, l, moves[:rapid.IntRange(0, len(moves)).Draw(t, "interrupted")])
		l = applyMoves(t, l, planMoves(l).moves)
		l.shards = rapid.Permutation(l.shards).Draw(t, "order")
		if p := planMoves(l); len(p.moves) > 0 {
			t.Fatalf("the plan after a finished plan is %+v, want none", p)
		}
		if p, _ := planIfUneven(l); len(p.moves) > 0 {
			t.Fatalf("a new controller plans %+v, want nothing", p)
		}
	})
}

func TestOnlyLastingSkewCausesPlans(t *testing.T) {
	wandering := func(every time.Duration) func(int, time.Duration) int {
		return func(broker int, at time.Duration) int { return oneIf(int(at/every)%3 == broker) << 20 }
	}
	for _, c := range []struct {
		name  string
		rate  func(broker int, at time.Duration) int
		plans int
	}{
		{"nearly even", func(b int, _ time.Duration) int { return (8 + b) << 20 }, 0},
		{"uneven but small", func(b int, _ time.Duration) int { return b << 12 }, 0},
		{"bursts on one broker", func(b int, at time.Duration) int { return oneIf(b == 0 && at/time.Minute%2 == 0) << 20 }, 0},
		{"bursts in turn", wandering(time.Minute), 0},
		{"load that wanders every three minutes", wandering(3 * time.Minute), 2},
		{"uneven for five minutes", func(b int, at time.Duration) int { return oneIf(b == 0 && at < 5*time.Minute) << 20 }, 1},
	} {
		var d skewDetector
		reports, plans := make([]load.Report, 3), 0
		for at := time.Duration(0); at < 5*time.Hour; at += sampleEvery {
			for b := range reports {
				reports[b].Appended += uint64(c.rate(b, at)) * uint64(sampleEvery.Seconds())
			}
			if now := time.Unix(0, 0).Add(at); d.sample(now, reports) {
				d.restart()
				d.noteMoves(now)
				plans++
			}
		}
		if plans != c.plans {
			t.Errorf("%s: %d plans in five hours, want %d", c.name, plans, c.plans)
		}
	}
}
