package membership_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/services/internal/cluster/membership"
)

// slowRenewals delays the answer to each renewal.
type slowRenewals struct {
	kvstore.KV
	delay time.Duration
}

func (k slowRenewals) KeepAlive(ctx context.Context, id kvstore.LeaseID) error {
	if err := k.KV.KeepAlive(ctx, id); err != nil {
		return err
	}
	job.Sleep(ctx, k.delay)
	return ctx.Err()
}

type leaseHost struct {
	host
	losses atomic.Int32
}

func (h *leaseHost) LeaseLost()    { h.losses.Add(1) }
func (*leaseHost) Running()        {}
func (*leaseHost) BrokersChanged() {}

func TestSlowRenewalsCountWhileTheLeaseLasts(t *testing.T) {
	for delay, want := range map[time.Duration]int32{2500 * time.Millisecond: 0, time.Minute: 1} {
		synctest.Test(t, func(t *testing.T) {
			kv, cluster := slowRenewals{memkv.New(memkv.Options{}), delay}, meta.ClusterID{1}
			if _, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: cluster, Level: catalog.Level, Generation: 1}); err != nil {
				t.Fatal(err)
			}
			cat, err := catalog.Open(t.Context(), kv, catalog.Options{})
			if err != nil {
				t.Fatal(err)
			}
			h, group := &leaseHost{}, run.NewGroup(t.Context())
			r := membership.New(membership.Options{
				Host: h, Catalog: cat, Cluster: cluster, Logger: slog.New(slog.DiscardHandler),
				Self: catalog.BrokerRow{ID: "a", Addresses: []string{"a:1"}, Storage: meta.StorageID{1}, Boot: 1, Start: 1},
			})
			if err := r.Join(t.Context(), group); err != nil {
				t.Fatal(err)
			}
			job.Sleep(t.Context(), 20*time.Second)
			if got := h.losses.Load(); got != want || r.CutOff() != (want > 0) {
				t.Errorf("renewals of %v: %d lost leases and cut off = %v, want %d", delay, got, r.CutOff(), want)
			}
			group.Stop()
			if err := group.Wait(); err != nil {
				t.Error(err)
			}
		})
	}
}
