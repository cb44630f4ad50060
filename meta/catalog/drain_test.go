package catalog_test

import (
	"errors"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
)

// Another broker says that one is to go. It holds for that start alone: not for the next, also
// when that comes between the reading and the writing.
func TestDrainHoldsForOneStart(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		hook := &between{KV: kv}
		c := setUp(t, kv, catalog.Options{})
		start := func(n uint64) *catalog.Session {
			s, err := c.Brokers().Register(t.Context(), catalog.BrokerRow{ID: "b1", Storage: member("b1").Storage, Start: n, Boot: meta.BootNonce(n), Level: catalog.BaselineLevel, Features: baselineFeatures()}, ttl)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		stored := func() catalog.BrokerRow {
			rows, err := c.Brokers().List(t.Context())
			if err != nil || len(rows) != 1 {
				t.Fatal(rows, err)
			}
			return rows[0]
		}
		if _, err := c.Brokers().Drain(t.Context(), "b1", true); !errors.Is(err, meta.ErrNotFound) {
			t.Errorf("a broker that is not there drains: %v", err)
		}
		one := start(1)
		for _, draining := range []bool{true, true, false, true} {
			if row, err := c.Brokers().Drain(t.Context(), "b1", draining); err != nil || row.Draining != draining || stored().Draining != draining {
				t.Errorf("%+v, %v; stored %+v", row, err, stored())
			}
		}
		if err := one.Renew(t.Context()); err != nil {
			t.Errorf("the broker lost its registration: %v", err)
		}
		two := start(2)
		if stored().Draining {
			t.Error("a new start drains")
		}
		hook.do = func() { start(3) }
		if _, err := reopen(t, hook, catalog.Options{}).Brokers().Drain(t.Context(), "b1", true); !errors.Is(err, meta.ErrConflict) || stored().Start != 3 || stored().Draining {
			t.Errorf("%v; stored %+v", err, stored())
		}
		if err := two.Renew(t.Context()); !errors.Is(err, kvstore.ErrLease) {
			t.Errorf("the older registration stands: %v", err)
		}
	})
}
