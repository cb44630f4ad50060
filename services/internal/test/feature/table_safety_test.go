package feature_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestTableCallsFailOnATopicWithAKeyInTheWrongShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		const topic = "default/topic"
		ctx, client := t.Context(), c.SDK(sdk.Options{})
		c.CreateWith(&varvev1.CreateStreamRequest{Stream: topic, Shards: 2, Settings: &varvev1.StreamSettings{Compact: new(true)}})
		table, err := client.Table(ctx, topic)
		c.Must(err)
		testTable{table, t}.put("k", "old")
		testTable{table, t}.holds("k=old")

		wrong := 1 - batch.ShardOf([]byte("k"), 2)
		_, err = client.Append(ctx, topic, []sdk.Record{{Key: []byte("k"), Value: []byte("new")}}, sdk.AppendOptions{Shard: &wrong})
		c.Must(err)
		if _, err := table.Get(ctx, "k"); !errors.Is(err, sdk.ErrInvalid) {
			t.Errorf("Get with the SDK fails with %v, want ErrInvalid", err)
		}
		for _, n := range c.Nodes {
			refused := func(_ any, err error) {
				t.Helper()
				nodetest.Refused(t, err, varvev1.Reason_REASON_INVALID_ARGUMENT)
				requireText(t, "the error", err, "belongs to another shard")
			}
			refused(n.Client.Tables.GetKey(ctx, &varvev1.GetKeyRequest{Table: topic, Key: []byte("k")}))
			refused(n.Client.Tables.PutKey(ctx, &varvev1.PutKeyRequest{Table: topic, Key: []byte("k"), Value: []byte("v")}))
			refused(n.Client.Tables.ListKeys(ctx, &varvev1.ListKeysRequest{Table: topic}))
			refused(n.Client.Tables.WatchKeys(ctx, &varvev1.WatchKeysRequest{Table: topic, Current: true}))
			refused(n.Client.Catalog.UpdateStream(ctx, &varvev1.UpdateStreamRequest{Stream: topic, Settings: &varvev1.StreamSettings{Table: new(true)}}))
		}
	})
}

func TestATablesDeletedAndExpiredValuesAreGoneWithinADay(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		kv, id := createTable(t, c.SDK(sdk.Options{}), sdk.CreateOptions{}), c.Shard(tableName, 0)
		for i := range 200 { // After their compaction, two further records are too few to cause another.
			kv.put(fmt.Sprint("key-", i), strings.Repeat("x", 1000))
		}
		kv.put("deleted", "secret")
		kv.put("expired", "secret", sdk.TTL(2*time.Hour))
		c.Advance(time.Hour)
		c.Must(kv.Delete(t.Context(), "deleted"))
		idleUntilHibernation(c, id)
		time.Sleep(25 * time.Hour)
		for r, err := range c.SDK(sdk.Options{}).Read(t.Context(), tableName) {
			c.Must(err)
			if string(r.Value) == "secret" {
				t.Errorf("the value of key %s is readable after a day", r.Key)
			}
		}
	})
}

func TestFinalizingSafeDefaultsWakesTheHibernatingTables(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tune: nodetest.AtBaseline}, func(t *testing.T, c *nodetest.Cluster) {
		finalize := func(feature string) {
			_, err := c.Any().Client.Cluster.FinalizeFeature(c.Context(), &varvev1.FinalizeFeatureRequest{Feature: feature})
			c.Must(err)
		}
		createTable(t, c.SDK(sdk.Options{}), sdk.CreateOptions{}).put("k", "v")
		id := c.Shard(tableName, 0)
		idleUntilHibernation(c, id)
		epoch := func() meta.Epoch {
			row, err := c.Any().Catalog.Shard(c.Context(), id)
			c.Must(err)
			return row.Epoch
		}
		before := epoch()
		finalize(catalog.FeatureSafeDefaults)
		c.Within(3*time.Minute, "the table has woken to plan its compaction", func() bool { return epoch() > before })
	})
}

// idleUntilHibernation waits for as long as the default of --hibernate-after needs.
func idleUntilHibernation(c *nodetest.Cluster, id meta.ShardID) {
	c.T.Helper()
	c.Within(3*time.Hour, "the shard hibernates", func() bool { return c.Hibernates(id) })
}
