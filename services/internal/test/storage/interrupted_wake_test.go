package storage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// expiringShard returns a shard with one record, which expires after a minute.
func expiringShard(c *nodetest.Cluster) meta.ShardID {
	id := c.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/s", Settings: &varvev1.StreamSettings{RetentionAge: durationpb.New(time.Minute)}})[0]
	c.Archive(id, "old")
	return id
}

func checkExpired(t *testing.T, c *nodetest.Cluster, id meta.ShardID) {
	t.Helper()
	row, err := c.Any().Catalog.Shard(c.Context(), id)
	c.Must(err)
	if stats := c.Any().Broker.HibernatingStats(c.Context(), row); row.State != catalog.ShardHibernating || stats.First != 1 {
		t.Errorf("the shard is %v with %+v, want it hibernating without its record", row.State, stats)
	}
}

func TestRetentionAppliesAfterAnInterruptedWake(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		t.Run(fmt.Sprint(brokers, " brokers"), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: brokers, Flags: []string{"--hibernate-after=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
				id := expiringShard(c)
				c.AwaitHibernation(id)
				for _, n := range c.Nodes { // Their caches must not have the manifest.
					n.Restart(0)
				}
				end, first := c.BucketOutage(), c.Any().Broker
				go func() { _, _ = first.Lead(t.Context(), id) }()
				c.Eventually("the wake has begun", func() bool {
					row, err := c.Any().Catalog.Shard(c.Context(), id)
					return err == nil && row.State == catalog.ShardServed
				})
				for _, n := range c.Nodes {
					n.Kill()
				}
				end()
				for _, n := range c.Nodes {
					n.Start()
				}
				c.Advance(4 * time.Minute)
				checkExpired(t, c, id)
			})
		})
	}
}

// A background job may place a shard on another broker, to which it then sends no request.
func TestInterruptedWakeOfASoleMemberIsFinished(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=5s", "--replicas=1"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := expiringShard(c)
		c.AwaitHibernation(id)
		row, err := c.Node("a").Catalog.Shard(c.Context(), id)
		c.Must(err)
		other, boot := c.Node("b").Broker.Identity()
		_, err = c.Node("a").Catalog.Shards().Grant(c.Context(), row, other, boot, []meta.Member{other})
		c.Must(err)
		c.Advance(4 * time.Minute)
		checkExpired(t, c, id)
	})
}

// An older catalog shows the shard as served, with a base from before its records.
func TestInterruptedWakeIsNotAssumedOfAnOlderCatalog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--hibernate-after=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
		id, n := c.Create("n/s", 1)[0], c.Any()
		c.Archive(id, "kept")
		older, err := c.KV.Range(c.Context(), kvstore.RangeRequest{})
		c.Must(err)
		was, err := n.Catalog.Shard(c.Context(), id)
		c.Must(err)
		c.AwaitHibernation(id)
		var putBack kvstore.Transaction
		for _, item := range older.Items {
			if strings.Contains(item.Key, meta.Hex(id.Incarnation)) {
				putBack.Then = append(putBack.Then, kvstore.Op{Key: item.Key, Value: item.Value})
			}
		}
		c.Advance(5 * time.Second)
		n.Kill()
		_, err = c.KV.Commit(c.Context(), putBack)
		c.Must(err)
		n.Start()
		c.Advance(time.Minute)
		if row, err := n.Catalog.Shard(c.Context(), id); err != nil || row.State != catalog.ShardServed || row.Boot != was.Boot {
			t.Errorf("the row is %+v, %v; want it left as %+v", row, err, was)
		}
	})
}
