package broker_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/peer"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/wal/vfs"
)

func TestNameOfARunningBrokerIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := servicetest.StartCluster(t, 1, servicetest.Options{}).Nodes[0]
		before, err := first.Catalog.Brokers(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		o := first.Options
		o.FS, o.Peers = vfs.NewMem(77), &peer.Memory{}
		second := servicetest.New(t, o)
		if err := second.Open(); !errors.Is(err, catalog.ErrNameInUse) {
			t.Fatalf("start under a running broker's name: got %v, want ErrNameInUse", err)
		}
		if after, err := first.Catalog.Brokers(t.Context()); err != nil || len(after) != 1 || after[0].Revision != before[0].Revision {
			t.Errorf("registrations = %+v, %v, want %+v", after, err, before)
		}

		// A broker that crashes leaves its registration behind, until the lease ends.
		first.Kill()
		if _, err := first.Catalog.Register(t.Context(), before[0], 4*time.Second); err != nil {
			t.Fatal(err)
		}
		if err := second.Open(); err != nil {
			t.Errorf("start on another disk after a crash: %v", err)
		}
	})
}

func TestBrokerDoesNotRegisterInAnotherClustersCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := servicetest.StartCluster(t, 1, servicetest.Options{}).Nodes[0]
		page, err := n.KV.Range(t.Context(), catalog.RangeRequest{})
		if err != nil {
			t.Fatal(err)
		}
		var wipe catalog.Transaction
		for _, kv := range page.Items {
			wipe.Then = append(wipe.Then, catalog.Op{Key: kv.Key, Delete: true})
		}
		if _, err := n.KV.Commit(t.Context(), wipe); err != nil {
			t.Fatal(err)
		}
		if _, err := catalog.Initialize(t.Context(), n.KV, catalog.Cluster{ID: meta.ClusterID{9}, Generation: 2, Level: n.Catalog.Level()}); err != nil {
			t.Fatal(err)
		}
		if err := n.Wait(); !errors.Is(err, meta.ErrForeign) {
			t.Errorf("the broker ended with %v, want ErrForeign", err)
		}
	})
}
