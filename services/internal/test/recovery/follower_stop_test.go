package recovery_test

import (
	"fmt"
	"testing"

	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAFollowerArchivesTheShardWhoseQuorumItsStopTakes(t *testing.T) {
	for _, brokers := range []int{3, 5} {
		t.Run(fmt.Sprint(brokers, " brokers"), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: brokers}, func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("shop/orders", 1)[0]
				c.Append(id, "order")
				c.Settle()
				row, err := c.Any().Catalog.Shard(c.Context(), id)
				c.Must(err)
				for _, m := range row.Members {
					if m != row.Leader {
						c.Must(c.Node(m.Broker).Stop())
						c.Settle()
					}
				}
				for _, n := range c.Running() {
					c.Must(n.Stop())
				}
				restored, _ := c.Restored(c.Bucket, restore.Options{})
				restored.Holds(restored.Shard("shop/orders", 0), "order")
			})
		})
	}
}
