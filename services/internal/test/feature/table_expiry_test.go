package feature_test

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A clock that was ahead leaves the append times of a shard in the future, also those of later records.
func TestV3_AFailoverDoesNotRenewKeysAfterAClockWasAhead(t *testing.T) {
	var offset atomic.Int64
	options := nodetest.Options{Brokers: 3, Tune: nodetest.ShiftedClocks(&offset)}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		kv := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{})
		kv.put("permanent", "v")
		offset.Store(int64(365 * 24 * time.Hour))
		time.Sleep(10 * time.Second)
		kv.put("permanent", "v")
		offset.Store(0)
		time.Sleep(time.Minute)
		kv.put("k", "v", sdk.TTL(2*time.Minute))
		time.Sleep(time.Minute)
		moveTable(c)
		kv.holds("k=v", "permanent=v")
		time.Sleep(61 * time.Second)
		kv.holds("permanent=v")
	})
}

func TestV6_AFencedTableWithAnExpiredKeyHibernates(t *testing.T) {
	options := nodetest.Options{Flags: []string{"--hibernate-after=1m"}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client := t.Context(), c.SDK(sdk.Options{})
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.put("k", "v", sdk.TTL(10*time.Second))
		if _, err := client.Fence(ctx, sdk.Shard{Stream: tableName}, "owner", true); err != nil {
			t.Fatal(err)
		}
		c.AwaitHibernation(c.Shard(tableName, 0))
		kv.holds()
	})
}

func TestAClosedTableHidesItsExpiredKeysAndHibernates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		client := c.SDK(sdk.Options{})
		kv := createTable(t, client, sdk.CreateOptions{})
		kv.put("k", "v", sdk.TTL(10*time.Second))
		_, err := client.CloseStream(t.Context(), tableName)
		c.Must(err)
		c.AwaitHibernation(c.Shard(tableName, 0))
		kv.holds()
	})
}

func TestAPutCanKeepTheExpiryOfAKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		kv := createTable(t, c.Nodes[0].SDK(), sdk.CreateOptions{})
		kv.put("expiring", "old", sdk.TTL(time.Minute))
		kv.put("permanent", "old")
		time.Sleep(50 * time.Second)
		for i, key := range []string{"expiring", "permanent", "new"} { // At least two brokers forward the put.
			request := &varvev1.PutKeyRequest{Table: tableName, Key: []byte(key), Value: []byte("v"), Ttl: durationpb.New(time.Minute), KeepTtl: true}
			if _, err := c.Nodes[i].Client.Tables.PutKey(t.Context(), request); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(11 * time.Second)
		kv.holds("new=v", "permanent=v")
		time.Sleep(time.Minute)
		kv.holds("permanent=v")
	})
}
