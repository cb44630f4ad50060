package server_test

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestNameOfARunningBrokerIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := nodetest.StartNode(t, nodetest.Options{})
		before, err := first.Catalog.Brokers().List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		second := first.Cluster().NewNode()
		second.ID = first.ID
		if err := second.TryStart(); !errors.Is(err, catalog.ErrNameInUse) {
			t.Fatalf("start under a running broker's name: got %v, want ErrNameInUse", err)
		}
		if after, err := first.Catalog.Brokers().List(t.Context()); err != nil || len(after) != 1 || after[0].Revision != before[0].Revision {
			t.Errorf("registrations = %+v, %v, want %+v", after, err, before)
		}

		// A broker that crashes leaves its registration behind, until the lease ends.
		first.Kill()
		if err := second.TryStart(); err != nil {
			t.Errorf("start on another disk after a crash: %v", err)
		}
	})
}

func TestBrokerDoesNotRegisterInAnotherClustersCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{})
		other := memkv.New(memkv.Options{})
		if _, err := catalog.Initialize(t.Context(), other, catalog.Cluster{ID: meta.ClusterID{9}, Generation: 2, Level: n.Catalog.Level()}); err != nil {
			t.Fatal(err)
		}
		// One transaction replaces the content, because the broker would write into an empty catalog.
		ops := map[string]kvstore.Op{}
		for _, kv := range []kvstore.KV{n.Cluster().KV, other} {
			page, err := kv.Range(t.Context(), kvstore.RangeRequest{})
			if err != nil {
				t.Fatal(err)
			}
			for _, row := range page.Items {
				ops[row.Key] = kvstore.Op{Key: row.Key, Delete: true}
				if kv == other {
					ops[row.Key] = kvstore.Op{Key: row.Key, Value: row.Value}
				}
			}
		}
		if _, err := n.Cluster().KV.Commit(t.Context(), kvstore.Transaction{Then: slices.Collect(maps.Values(ops))}); err != nil {
			t.Fatal(err)
		}
		if err := n.Wait(); !errors.Is(err, meta.ErrForeign) {
			t.Errorf("the broker ended with %v, want ErrForeign", err)
		}
	})
}
