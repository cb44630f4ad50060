package control_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/control"
)

func TestWhoIsMissing(t *testing.T) {
	broker := func(id string, storage byte) catalog.BrokerRow {
		return catalog.BrokerRow{ID: meta.BrokerID(id), Storage: meta.StorageID{storage}}
	}
	draining := broker("d", 4)
	draining.Draining = true
	a, b, c := broker("a", 1), broker("b", 2), broker("c", 3)
	for _, test := range []struct {
		name    string
		members []catalog.BrokerRow
		here    []catalog.BrokerRow
		missing []string // "broker: part of why"
		stuck   bool     // a's place
	}{
		{"all there", []catalog.BrokerRow{a, b, c}, []catalog.BrokerRow{a, b, c}, nil, true},
		{"one gone", []catalog.BrokerRow{a, b, c}, []catalog.BrokerRow{a, c}, []string{"b: not registered"}, true},
		{"one is another copy", []catalog.BrokerRow{a, b, c}, []catalog.BrokerRow{a, broker("b", 9), c}, []string{"b: another copy"}, true},
		{"all gone", []catalog.BrokerRow{a, b, c}, nil, []string{"a: not registered", "b: not registered", "c: not registered"}, true},
		{"a fourth may take it", []catalog.BrokerRow{a, b, c}, []catalog.BrokerRow{a, b, c, broker("e", 5)}, nil, false},
		{"a fourth that drains may not", []catalog.BrokerRow{a, b, c}, []catalog.BrokerRow{a, b, c, draining}, nil, true},
		{"two are the fewest", []catalog.BrokerRow{a, b}, []catalog.BrokerRow{a, b}, nil, true},
		{"four do with three", []catalog.BrokerRow{a, b, c, draining}, []catalog.BrokerRow{a, b, c, draining}, nil, false},
		{"a lone copy", []catalog.BrokerRow{a}, []catalog.BrokerRow{a}, nil, true},
	} {
		row := catalog.ShardRow{State: catalog.ShardServed}
		for _, m := range test.members {
			row.Members = append(row.Members, meta.Member{Broker: m.ID, Storage: m.Storage})
		}
		missing := control.Absent(row, test.here)
		if !slices.EqualFunc(missing, test.missing, func(m control.Missing, want string) bool {
			id, why, _ := strings.Cut(want, ": ")
			return string(m.Member.Broker) == id && strings.Contains(m.Why, why)
		}) {
			t.Errorf("%s: missing %+v, want %q", test.name, missing, test.missing)
		}
		if stuck := control.Stuck(row, test.here, "a", 3, 2); stuck != test.stuck {
			t.Errorf("%s: a's place is stuck: %t", test.name, stuck)
		}
	}
}
