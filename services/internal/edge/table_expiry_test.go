package edge_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/servicetest"
)

// A clock that was ahead leaves the append times of a shard in the future, also those of later records.
func TestV3_AFailoverDoesNotRenewKeysAfterAClockWasAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var offset atomic.Int64
		c := startCluster(t, func(_ int, o *servicetest.Options) {
			o.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		})
		kv := createTable(t, c.dial("a:1"), sdk.CreateOptions{})
		kv.put("permanent", "v")
		offset.Store(int64(365 * 24 * time.Hour))
		time.Sleep(10 * time.Second)
		kv.put("permanent", "v")
		offset.Store(0)
		time.Sleep(time.Minute)
		kv.put("k", "v", sdk.TTL(2*time.Minute))
		time.Sleep(time.Minute)
		c.moveTable()
		kv.holds("k=v", "permanent=v")
		time.Sleep(61 * time.Second)
		kv.holds("permanent=v")
	})
}

func TestV6_AFencedTableWithAnExpiredKeyHibernates(t *testing.T) {
	bubble(t, settings{node: servicetest.Options{Sleep: time.Minute}}, func(t *testing.T, w *world) {
		ctx, client := t.Context(), w.sdkClient()
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.put("k", "v", sdk.TTL(10*time.Second))
		if _, err := client.Fence(ctx, sdk.Shard{Stream: tableName}, "owner", true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Minute)
		stream, err := w.Catalog.Stream(ctx, meta.StreamName{Namespace: "a", Name: "t"})
		if err != nil {
			t.Fatal(err)
		}
		if row, err := w.Catalog.Shard(ctx, stream.Shard(0)); err != nil || row.State != catalog.ShardHibernating {
			t.Fatalf("the shard's state is %v (error %v), want hibernating", row.State, err)
		}
		kv.holds()
	})
}
