package feature_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
)

func TestV3_AKeyExpiresWithoutAClient(t *testing.T) {
	for _, hibernateAfter := range []string{"10s", "1h"} {
		nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=" + hibernateAfter}}, func(t *testing.T, c *nodetest.Cluster) {
			createTable(t, c.SDK(sdk.Options{}), sdk.CreateOptions{}).put("k", "v", sdk.TTL(2*time.Minute))
			c.Any().Restart(time.Second)
			time.Sleep(4 * time.Minute)
			stats, err := c.Any().Client.Stats.GetStreamStats(t.Context(), &varvev1.GetStreamStatsRequest{Stream: tableName})
			if got := stats.GetStats().GetContents().GetRecords(); err != nil || got != 2 {
				t.Errorf("with hibernation after %s, the table has %d records (error %v), want the put and its delete", hibernateAfter, got, err)
			}
		})
	}
}

// withoutClock is a bucket that cannot verify a broker's clock, as a directory cannot.
type withoutClock struct{ bucket.Bucket }

func TestV3_AKeyIsHiddenWhileTheClockIsInDoubt(t *testing.T) {
	var offset atomic.Int64
	tune := func(n *nodetest.Node, o *node.Options) {
		nodetest.ShiftedClocks(&offset)(n, o)
		o.Bucket = withoutClock{o.Bucket}
	}
	nodetest.Run(t, nodetest.Options{Tune: tune}, func(t *testing.T, c *nodetest.Cluster) {
		kv := createTable(t, c.SDK(sdk.Options{}), sdk.CreateOptions{})
		kv.put("k", "5", sdk.TTL(time.Hour))
		c.Advance(time.Minute)
		c.Any().Kill()
		offset.Store(int64(2 * time.Hour))
		c.Nodes[0].Start()
		kv.put("new", "v", sdk.TTL(time.Hour))
		kv.holds("new=v")
		_, err := c.Any().Client.Tables.AddToKey(t.Context(), &varvev1.AddToKeyRequest{Table: tableName, Key: []byte("k"), Delta: 1})
		nodetest.Refused(t, err, varvev1.Reason_REASON_UNAVAILABLE)
		offset.Store(0)
		kv.holds("k=5", "new=v")
	})
}

func TestATableRefusesTheRecordsThatItWouldIgnore(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, client := t.Context(), c.SDK(sdk.Options{})
		misplace := func(stream string, want bool) {
			t.Helper()
			for _, key := range []string{"a", "b", "c", "d", "e"} {
				data := nodetest.Encode(t, batch.None, batch.Record{Key: []byte(key), Value: []byte("v")})
				if got := c.Any().Produce(stream, int32(1-batch.ShardOf([]byte(key), 2)), data) == 0; got != want {
					t.Fatalf("%s accepts a record in the wrong shard: %t, want %t", stream, got, want)
				}
			}
		}
		// Writing a key must not stop the producers that a compacted stream already has.
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/compacted", Shards: 2, Settings: &varvev1.StreamSettings{Compact: new(true)}})
		table, err := client.Table(ctx, "compacted")
		c.Must(err)
		testTable{table, t}.put("k", "v")
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: "default/mixed", Shards: 2, Settings: &varvev1.StreamSettings{Compact: new(true)}})
		mixed, err := client.Table(ctx, "mixed")
		c.Must(err)
		testTable{mixed, t}.put("k", "v")
		misplace("mixed", true)
		_, err = c.Any().Client.Catalog.UpdateStream(ctx, &varvev1.UpdateStreamRequest{Stream: "compacted", Settings: &varvev1.StreamSettings{Table: new(true)}})
		c.Must(err)
		misplace("compacted", false)
		_, err = client.CreateTable(ctx, "table", sdk.CreateOptions{Shards: 2})
		c.Must(err)
		misplace("table", false)
	})
}
