package server_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The critical alert takes the highest count of any broker.
func TestADemotedBrokerDoesNotReportServedShardsAsOffline(t *testing.T) {
	for _, name := range []string{"stalled disk", "all links cut", "cannot dial out", "member that is cut off"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				victim := c.Nodes[2]
				c.Fill(c.Create("app/log", 6), 1)
				c.Advance(10 * time.Second)
				defer partialFault(name).Begin(victim)()
				c.Eventually("the broker is demoted and leads nothing", victim.Broker.Replaceable)
				c.Eventually("a sound broker finds no shard offline", func() bool { return c.Health().GetOfflineShards() == 0 })

				if got := scrape(victim)["varve_shards_offline"]; got != 0 {
					t.Errorf("varve_shards_offline of the demoted broker = %v, want none", got)
				}
				client, err := sdk.Dial(victim.Address+","+c.Nodes[0].Address, sdk.Options{DialContext: c.Dial})
				c.Must(err)
				defer func() { _ = client.Close() }()
				health, err := client.ClusterHealth(c.Context())
				if err != nil || health.GetOfflineShards() > 0 {
					t.Errorf("status through the demoted broker has %d offline shards and the error %v, want neither", health.GetOfflineShards(), err)
				}
			})
		})
	}
}
