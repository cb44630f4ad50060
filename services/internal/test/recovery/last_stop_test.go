package recovery_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestCleanStopSucceedsPromptly(t *testing.T) {
	for name, prepare := range map[string]func(*nodetest.Cluster, []meta.ShardID){
		"after a delete": func(c *nodetest.Cluster, ids []meta.ShardID) { c.Delete(ids[0]) },
		"after a crash": func(c *nodetest.Cluster, _ []meta.ShardID) {
			c.Kill()
			c.Start()
		},
		"after two starts": func(c *nodetest.Cluster, _ []meta.ShardID) {
			for _, n := range c.Nodes {
				c.Must(n.Stop())
			}
			c.Start()
		},
		"with a broker that has missed an upload": func(c *nodetest.Cluster, ids []meta.ShardID) {
			c.Nodes[2].Kill()
			c.Advance(15 * time.Minute)
			c.Nodes[2].Start()
		},
		"with a broker that has missed a delete": func(c *nodetest.Cluster, ids []meta.ShardID) {
			c.Nodes[2].Kill()
			c.Delete(ids[0])
			c.Nodes[2].Start()
		},
		"with a broker that has missed appends": func(c *nodetest.Cluster, ids []meta.ShardID) {
			c.Nodes[2].Kill()
			c.Fill(ids, 1)
			c.Nodes[2].Start()
		},
		"with a failed broker": func(c *nodetest.Cluster, ids []meta.ShardID) { c.Nodes[2].Kill() },
		"with a running job": func(c *nodetest.Cluster, ids []meta.ShardID) {
			_, err := c.SDK(sdk.Options{}).Queue("shop/orders", "workers").Receive(c.Context(), 2, time.Second)
			c.Must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				ids := c.Create("shop/orders", 6)
				c.Fill(ids, 1)
				c.Settle()
				prepare(c, ids)
				for _, n := range c.Running() {
					began := time.Now()
					if err := n.Stop(); err != nil {
						t.Errorf("%s: %v", n.ID, err)
					}
					if took := time.Since(began); took > 4*time.Second {
						t.Errorf("%s took %s to stop", n.ID, took)
					}
				}
			})
		})
	}
}
