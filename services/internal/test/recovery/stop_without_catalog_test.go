package recovery_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// withUnarchivedShard runs a test on five brokers, of which three have a record that the bucket lacks.
func withUnarchivedShard(t *testing.T, test func(t *testing.T, c *nodetest.Cluster, leader *nodetest.Node, followers []*nodetest.Node)) {
	nodetest.Run(t, nodetest.Options{Brokers: 5}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("shop/orders", 1)[0]
		c.Append(id, "order")
		c.Settle()
		test(t, c, c.Leader(id), followersOf(c, id))
	})
}

func followersOf(c *nodetest.Cluster, id meta.ShardID) (followers []*nodetest.Node) {
	row, err := c.Any().Catalog.Shard(c.Context(), id)
	c.Must(err)
	for _, m := range row.Members {
		if m != row.Leader {
			followers = append(followers, c.Node(m.Broker))
		}
	}
	return followers
}

func TestAFollowerWithoutTheCatalogArchivesTheShardWhoseQuorumItTakes(t *testing.T) {
	withUnarchivedShard(t, func(_ *testing.T, c *nodetest.Cluster, _ *nodetest.Node, followers []*nodetest.Node) {
		c.Must(followers[0].Stop())
		c.Settle()
		followers[1].CutCatalog()
		c.Must(followers[1].Stop())
		c.Kill()
		restored, _ := c.Restored(c.Bucket, restore.Options{})
		restored.Holds(restored.Shard("shop/orders", 0), "order")
	})
}

func TestAStopWithoutTheCatalogThatKeepsAllQuorumsArchivesNothing(t *testing.T) {
	withUnarchivedShard(t, func(t *testing.T, c *nodetest.Cluster, _ *nodetest.Node, followers []*nodetest.Node) {
		followers[0].CutCatalog()
		c.Must(followers[0].Stop())
		c.Advance(time.Second)
		if keys := c.Keys("packs/0000000000000001/uploaded/"); len(keys) > 0 {
			t.Errorf("the stop has uploaded %q, want nothing", keys)
		}
	})
}

func TestAStopSaysThatItCannotTellWithoutTheCatalogAndTheLeader(t *testing.T) {
	withUnarchivedShard(t, func(t *testing.T, _ *nodetest.Cluster, leader *nodetest.Node, followers []*nodetest.Node) {
		followers[0].CutCatalog()
		leader.Kill()
		if err := followers[0].Stop(); err == nil || !strings.Contains(err.Error(), "shop/orders shard 0") {
			t.Fatalf("the stop returned %v, want an error that names the shard", err)
		}
	})
}
