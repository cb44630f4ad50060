package control_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

func broker(id, zone string) catalog.BrokerRow {
	b := catalog.BrokerRow{ID: meta.BrokerID(id), Zone: zone, Boot: 1, Start: 1, Level: catalog.LatestLevel}
	b.Features = slices.Sorted(maps.Keys(catalog.KnownFeatures()))
	copy(b.Storage[:], "storage of "+id)
	return b
}

func brokers(zones ...string) (all []catalog.BrokerRow) {
	for i, zone := range zones {
		all = append(all, broker(fmt.Sprintf("b%d", i+1), zone))
	}
	return all
}

func shard(i int) meta.ShardID {
	return meta.ShardID{Stream: meta.StreamName{Namespace: "logs", Name: fmt.Sprintf("s%d", i)}, Incarnation: 1}
}

func zoneOf(all []catalog.BrokerRow, m meta.Member) string {
	return all[slices.IndexFunc(all, func(b catalog.BrokerRow) bool { return b.ID == m.Broker })].Zone
}

func TestPlaceSpreadsEvenly(t *testing.T) {
	const shards = 6000
	all := brokers("x", "x", "y", "y", "z", "z")
	members, leaders := map[meta.BrokerID]int{}, map[meta.BrokerID]int{}
	for i := range shards {
		ms := control.Place(shard(i), all, 3)
		leaders[ms[0].Broker]++
		zones := map[string]bool{}
		for _, m := range ms {
			members[m.Broker]++
			zones[zoneOf(all, m)] = true
		}
		if len(ms) != 3 || len(zones) != 3 {
			t.Fatalf("shard %d: members %v lie in %d zones, want 3", i, ms, len(zones))
		}
	}
	for _, b := range all {
		// Five standard deviations of a fair draw.
		if n := members[b.ID]; n < 2800 || n > 3200 {
			t.Errorf("%s holds %d shards, its share is 3000", b.ID, n)
		}
		if n := leaders[b.ID]; n < 855 || n > 1145 {
			t.Errorf("%s leads %d shards, its share is 1000", b.ID, n)
		}
	}
}

func TestPlaceTakesDrainingBrokersLast(t *testing.T) {
	all := brokers("x", "y", "z", "x")
	all[2].Draining = true
	for i := range 200 {
		if ms := control.Place(shard(i), all, 3); slices.ContainsFunc(ms, func(m meta.Member) bool { return m.Broker == "b3" }) {
			t.Fatalf("shard %d: %v has the draining broker, with three others there", i, ms)
		}
		ms := control.Place(shard(i), all, 4)
		if len(ms) != 4 || ms[3].Broker != "b3" {
			t.Fatalf("shard %d: %v, want the draining broker last", i, ms)
		}
	}
}

// The order of the list does not matter, nobody stands twice, and a broker that
// goes moves only what it had.
func TestPlaceIsAFunctionOfTheBrokers(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		zones := rapid.SliceOfN(rapid.SampledFrom([]string{"", "x", "y"}), 0, 9).Draw(r, "zones")
		copies := rapid.IntRange(0, 9).Draw(r, "copies")
		all, id := brokers(zones...), shard(rapid.IntRange(0, 1000).Draw(r, "shard"))
		ms := control.Place(id, all, copies)
		if want := min(len(all), copies, catalog.MaxMembers); len(ms) != want {
			r.Fatalf("%d members, want %d", len(ms), want)
		}
		if again := control.Place(id, rapid.Permutation(all).Draw(r, "order"), copies); !slices.Equal(ms, again) {
			r.Fatalf("%v, and in another order %v", ms, again)
		}
		sorted := slices.SortedFunc(slices.Values(ms), meta.Member.Compare)
		if len(slices.Compact(sorted)) != len(ms) {
			r.Fatalf("a broker stands twice in %v", ms)
		}
		others := slices.DeleteFunc(slices.Clone(all), func(b catalog.BrokerRow) bool {
			return !slices.Contains(ms, meta.Member{Broker: b.ID, Storage: b.Storage})
		})
		if less := control.Place(id, others, copies); !slices.Equal(ms, less) {
			r.Fatalf("%v, and without those that were not chosen %v", ms, less)
		}
	})
}

// Rows: D11, D12, E25. Only the id in the row counts, never a registration.
func TestD12_SuccessorIsAMemberUnderTheRowsStorageID(t *testing.T) {
	all := brokers("x", "x", "x", "x")
	row := catalog.ShardRow{ID: shard(1), Members: control.Place(shard(1), all[:3], 3)}
	one, ok := control.Successor(row, all, "")
	if !ok || one.ID == "b4" {
		t.Fatalf("%v, %v", one.ID, ok)
	}
	two, ok := control.Successor(row, all, one.ID)
	if !ok || two.ID == one.ID || two.ID == "b4" {
		t.Fatalf("after %s: %v, %v", one.ID, two.ID, ok)
	}
	for i := range all {
		switch all[i].ID {
		case one.ID:
			all[i].Storage[0]++ // wiped
		case two.ID:
			all[i].Draining = true
		}
	}
	three, ok := control.Successor(row, all, "")
	if !ok || three.ID == one.ID || three.ID == two.ID || three.ID == "b4" {
		t.Fatalf("with %s wiped and %s draining: %v, %v", one.ID, two.ID, three.ID, ok)
	}
	if b, ok := control.Successor(row, all, three.ID); ok {
		t.Errorf("%s was chosen: it is wiped, draining or no member", b.ID)
	}
}

func TestSuccessorsAreSpread(t *testing.T) {
	all, next := brokers("x", "y", "z"), map[meta.BrokerID]int{}
	for i := range 2000 {
		row := catalog.ShardRow{ID: shard(i), Members: control.Place(shard(i), all, 3)}
		b, _ := control.Successor(row, all, "b1")
		next[b.ID]++
	}
	if next["b2"] < 888 || next["b2"] > 1112 || next["b2"]+next["b3"] != 2000 {
		t.Errorf("the shards of one broker go to %v, want halves", next)
	}
}
