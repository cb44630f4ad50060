package backend

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// joining returns a backend that has opened its bucket and has not joined a cluster yet.
func joining(t *testing.T, b bucket.Bucket) *Backend {
	t.Helper()
	n := New(Options{Config: &run.Config{Data: "data"}, Logger: slog.New(slog.DiscardHandler), Bucket: b, Group: run.NewGroup(t.Context()), Registry: prometheus.NewRegistry()})
	if err := n.OpenBucket(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n
}

func (b *Backend) joinWith(ctx context.Context, kv kvstore.KV) error {
	b.KV = kv
	return b.join(ctx)
}

func TestStoreAlarmsAreCounted(t *testing.T) {
	n := joining(t, mem.New("m"))
	e := n.Bucket.events()
	e.Damaged("streams/x", meta.ErrCorrupt)
	e.ClaimLost(meta.ErrForeign)
	counted := 0.0
	families, err := n.opts.Registry.(prometheus.Gatherer).Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "varve_store_alarms_total" {
			counted = f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	if counted != 2 {
		t.Errorf("%v alarms are counted, want 2", counted)
	}
	if err := n.stop(t); err != nil {
		t.Error(err)
	}
}

func (b *Backend) stop(t *testing.T) error {
	b.opts.Group.Stop()
	err := b.opts.Group.Wait()
	if b.Store != nil {
		if err := b.Store.Close(); err != nil {
			t.Error(err)
		}
	}
	return err
}

func write(t *testing.T, n *Backend) error {
	_, err := n.Bucket.gate.Put(t.Context(), "streams/x", bucket.Bytes([]byte("x")), bucket.PutOptions{})
	return err
}

// A new cluster needs its bucket; a known one starts without it, writes nothing
// there meanwhile, and claims once it is back.
func TestStartWithoutTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv, b := memkv.New(memkv.Options{}), fault.New(mem.New("test"))
		b.Outage(bucket.ErrUnavailable)
		n := joining(t, b)
		if err := n.joinWith(t.Context(), kv); !errors.Is(err, meta.ErrUnavailable) {
			t.Fatalf("a new cluster without a bucket: %v", err)
		}
		_ = n.stop(t)
		b.Outage(nil)
		n = joining(t, b)
		if err := n.joinWith(t.Context(), kv); err != nil || n.Catalog == nil {
			t.Fatal(err)
		}
		if err := write(t, n); err != nil {
			t.Fatal(err)
		}
		_ = n.stop(t)

		b.Outage(bucket.ErrUnavailable)
		n = joining(t, b)
		if err := n.joinWith(t.Context(), kv); err != nil || n.Catalog == nil {
			t.Fatalf("a known cluster without a bucket: %v", err)
		}
		b.Outage(nil)
		if err := write(t, n); !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("written before the claim was looked at: %v", err)
		}
		if err := n.Bucket.gate.Delete(t.Context(), []string{"streams/x"}); !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("deleted before the claim was looked at: %v", err)
		}
		time.Sleep(2 * claimRetry)
		synctest.Wait()
		if err := write(t, n); err != nil {
			t.Errorf("the bucket is back: %v", err)
		}
		if err := n.stop(t); err != nil {
			t.Error(err)
		}
	})
}

// The bucket comes back and belongs to another cluster: the server stops.
func TestBucketComesBackForeign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv, b := memkv.New(memkv.Options{}), fault.New(mem.New("test"))
		n := joining(t, b)
		if err := n.joinWith(t.Context(), kv); err != nil {
			t.Fatal(err)
		}
		_ = n.stop(t)
		other := joining(t, b)
		if err := other.joinWith(t.Context(), memkv.New(memkv.Options{})); !errors.Is(err, meta.ErrForeign) {
			t.Fatalf("two clusters on one prefix: %v", err)
		}
		_ = other.stop(t)

		// The same URL now leads to a bucket with another cluster's claim.
		elsewhere := fault.New(mem.New("test"))
		other = joining(t, elsewhere)
		if err := other.joinWith(t.Context(), memkv.New(memkv.Options{})); err != nil {
			t.Fatal(err)
		}
		_ = other.stop(t)
		elsewhere.Outage(bucket.ErrUnavailable)
		n = joining(t, elsewhere)
		if err := n.joinWith(t.Context(), kv); err != nil {
			t.Fatal(err)
		}
		elsewhere.Outage(nil)
		time.Sleep(2 * claimRetry)
		<-n.opts.Group.Context().Done()
		if err := n.stop(t); !errors.Is(err, meta.ErrForeign) {
			t.Errorf("the server goes on: %v", err)
		}
		if err := write(t, n); !errors.Is(err, meta.ErrUnavailable) {
			t.Errorf("written to a foreign bucket: %v", err)
		}
	})
}
