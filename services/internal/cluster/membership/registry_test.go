package membership_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/cluster/membership"
)

// slowKV delays the answer to one listing by a second.
type slowKV struct {
	kvstore.KV
	armed atomic.Bool
}

func (k *slowKV) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	if k.armed.Swap(false) {
		defer time.Sleep(time.Second)
	}
	return k.KV.Range(ctx, r)
}

type host struct {
	membership.Host
	addresses map[meta.BrokerID]string
}

func (h *host) SetAddresses(addresses map[meta.BrokerID]string) { h.addresses = addresses }

func TestASlowReadDoesNotReplaceANewerList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv, h := &slowKV{KV: memkv.New(memkv.Options{})}, &host{}
		if _, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: meta.ClusterID{1}, Level: catalog.Level, Generation: 1}); err != nil {
			t.Fatal(err)
		}
		cat, err := catalog.Open(t.Context(), kv, catalog.Options{})
		if err != nil {
			t.Fatal(err)
		}
		r := membership.New(membership.Options{Host: h, Catalog: cat})
		kv.armed.Store(true)
		slow := make(chan error)
		go func() { slow <- r.Refresh(t.Context()) }()
		synctest.Wait()

		row := catalog.BrokerRow{ID: "a", Addresses: []string{"a:1"}, Storage: meta.StorageID{1}, Boot: 1, Start: 1}
		row.Features, row.Level = cat.Implements()
		if _, err := cat.Brokers().Register(t.Context(), row, time.Minute); err != nil {
			t.Fatal(err)
		}
		if err := r.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := <-slow; err != nil {
			t.Fatal(err)
		}
		if _, ok := r.Find("a"); !ok || h.addresses["a"] != "a:1" {
			t.Errorf("brokers = %v with addresses %v, want the one that registered during the slow read", r.All(), h.addresses)
		}
	})
}
