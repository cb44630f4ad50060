package control

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// placedOn returns a layout with one broker for each zone letter, whose shards were placed when
// only the first few brokers ran.
func placedOn(zones string, first, shards, replicas int) layout {
	var l layout
	for i, zone := range zones {
		l.brokers = append(l.brokers, catalog.BrokerRow{ID: meta.BrokerID(fmt.Sprint("b", i+1)), Storage: meta.StorageID{byte(i + 1)}, Zone: string(zone)})
	}
	for i := range shards {
		id := meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: fmt.Sprint("s", i)}, Incarnation: 1}
		members := Place(id, l.brokers[:first], replicas)
		l.shards = append(l.shards, catalog.ShardRow{ID: id, State: catalog.ShardServed, Leader: members[0], Members: sorted(members)})
	}
	return l
}

// sharedZones counts the pairs of a shard's replicas that are in one zone.
func sharedZones(l layout, row catalog.ShardRow) (pairs int) {
	seen := map[string]int{}
	for _, b := range l.brokers {
		if slices.Contains(row.Members, member(b)) {
			pairs += seen[b.Zone]
			seen[b.Zone]++
		}
	}
	return pairs
}

// applyMoves returns the layout after the moves, and checks every step against the rules of a shard.
func applyMoves(t rapid.TB, l layout, moves []move) layout {
	l.shards = slices.Clone(l.shards)
	for _, m := range moves {
		row := &l.shards[slices.IndexFunc(l.shards, func(r catalog.ShardRow) bool { return r.ID == m.shard })]
		before := *row
		if l.pinned[m.shard] || !slices.ContainsFunc(l.brokers, func(b catalog.BrokerRow) bool { return member(b) == m.to }) {
			t.Fatalf("move %+v has a pinned shard or a receiver that is not in service", m)
		}
		for next, members := m.next(*row, false); next != moveDone; next, members = m.next(*row, len(row.Members) > len(before.Members)) {
			switch next {
			case moveObsolete:
				t.Fatalf("move %+v does not apply to members %v led by %v", m, row.Members, row.Leader)
			case grantReceiver:
				row.Leader = m.to
			case changeMembers:
				row.Members = members
			}
			if len(row.Members) < len(before.Members) || !slices.Contains(row.Members, row.Leader) {
				t.Fatalf("move %+v turned members %v into %v led by %v", m, before.Members, row.Members, row.Leader)
			}
		}
		if len(row.Members) != len(before.Members) || sharedZones(l, *row) > sharedZones(l, before) {
			t.Fatalf("move %+v turned members %v into %v, want as many and no more in one zone", m, before.Members, row.Members)
		}
	}
	return l
}

func loads(l layout) (held, led []int) {
	held, led = make([]int, len(l.brokers)), make([]int, len(l.brokers))
	for i, b := range l.brokers {
		for _, row := range l.shards {
			if slices.Contains(row.Members, member(b)) {
				held[i]++
			}
			if row.Leader == member(b) {
				led[i]++
			}
		}
	}
	return held, led
}

func TestPlanGivesNewBrokersTheirShare(t *testing.T) {
	for _, c := range []struct {
		name                    string
		zones                   string
		first, shards, replicas int
		held                    []int
		moved                   int
	}{
		{"a fourth broker", "xxxx", 3, 48, 3, []int{36, 36, 36, 36}, 36},
		{"a few shards", "xxxx", 3, 4, 3, []int{3, 3, 3, 3}, 3},
		{"twice the brokers", "xyzxyz", 3, 48, 3, []int{24, 24, 24, 24, 24, 24}, 72},
		{"a second broker in one zone", "xyzx", 3, 48, 3, []int{24, 48, 48, 24}, 24},
		{"a fourth zone", "xyzw", 3, 48, 3, []int{36, 36, 36, 36}, 36},
		{"a third zone", "xxyz", 3, 48, 3, []int{24, 24, 48, 48}, 48},
		{"single replicas", "xxx", 1, 48, 1, []int{16, 16, 16}, 32},
		{"no new broker", "xyz", 3, 48, 3, []int{48, 48, 48}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := placedOn(c.zones, c.first, c.shards, c.replicas)
			p := planMoves(l)
			held, led := loads(applyMoves(t, l, p.moves))
			if !slices.Equal(held, c.held) || slices.Max(led)-slices.Min(led) > 2 {
				t.Errorf("brokers hold %v and lead %v, want %v and leaders within 2", held, led, c.held)
			}
			moved := len(slices.DeleteFunc(p.moves, func(m move) bool { return m.leadership }))
			if moved != c.moved || p.unevenReplicas != (moved > 0) {
				t.Errorf("%d replicas moved with unevenReplicas = %v, want %d", moved, p.unevenReplicas, c.moved)
			}
		})
	}
}

func TestPlanToleratesTheSpreadOfTheHash(t *testing.T) {
	if p := planMoves(placedOn("xxxxx", 5, 2000, 3)); p.unevenReplicas || p.unevenLeaders {
		t.Errorf("uneven replicas = %v, uneven leaders = %v, want neither", p.unevenReplicas, p.unevenLeaders)
	}
}

// Whatever the layout, and wherever a controller is replaced, the next plan is the last one.
func TestPlansConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zones := rapid.StringMatching("[xyz]{2,7}").Draw(t, "zones")
		l := placedOn(zones, rapid.IntRange(1, len(zones)).Draw(t, "first"), rapid.IntRange(0, 60).Draw(t, "shards"), rapid.IntRange(1, 5).Draw(t, "replicas"))
		l.pinned, l.keepReplicas = map[meta.ShardID]bool{}, rapid.IntRange(0, 4).Draw(t, "off") == 0
		for i, row := range l.shards {
			switch rapid.IntRange(0, 9).Draw(t, "state") {
			case 7:
				l.pinned[row.ID] = true
			case 8:
				l.shards[i] = catalog.ShardRow{ID: row.ID, State: catalog.ShardHibernating}
			case 9:
				l.shards[i] = catalog.ShardRow{ID: row.ID, State: catalog.ShardCreated}
			}
		}
		if rapid.Bool().Draw(t, "drain") {
			l.brokers = l.brokers[1:]
		}
		moves := planMoves(l).moves
		if l.keepReplicas && slices.ContainsFunc(moves, func(m move) bool { return !m.leadership }) {
			t.Fatalf("a replica moves although that is turned off")
		}
		l = applyMoves(t, l, moves[:rapid.IntRange(0, len(moves)).Draw(t, "interrupted")])
		l = applyMoves(t, l, planMoves(l).moves)
		if p := planMoves(l); len(p.moves) > 0 || p.unevenReplicas || p.unevenLeaders {
			t.Fatalf("the plan after a finished plan is %+v, want none", p)
		}
		if p := newPlanner(l); len(p.placements) == len(l.shards) && len(l.pinned) == 0 && !p.partial && !l.keepReplicas && slices.Max(p.zone) == 0 {
			if held, _ := loads(l); slices.Max(held)-slices.Min(held) > 1 {
				t.Fatalf("the brokers of one zone hold %v, want even counts", held)
			}
		}
	})
}
