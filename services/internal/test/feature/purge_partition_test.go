package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Such a broker stays registered, but cannot confirm the purge.
func TestAPurgeSucceedsBesideABrokerWithANetworkFault(t *testing.T) {
	// The purge must outlast this, and it is longer than one attempt to tell a broker.
	late := func(n *nodetest.Node, o *node.Options) {
		nodetest.LateWatches(n.ID, "recovery/purged/", 3*time.Second)(n, o)
	}
	for _, fault := range nodetest.PartialFaults() {
		if fault.Part != fitness.Network {
			continue
		}
		t.Run(fault.Name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: 3, Tune: late}, func(t *testing.T, c *nodetest.Cluster) {
				w := newFeedWorld(c)
				for _, n := range c.Nodes {
					w.source(string(n.ID), purgedValue)
					w.Must(n.Broker.Purges().Await(w.Context()))
				}
				w.awaitCopies(len(c.Nodes))
				victim := c.Nodes[2]
				defer fault.Begin(victim)()
				c.Advance(30 * time.Second)

				for _, n := range c.Nodes[:2] {
					before := victim.Broker.Purges().Version()
					w.Must(errorOf(n.SDK().PurgeStream(w.Context(), "n/chat/"+string(n.ID), 0)))
					if victim.Broker.Purges().Version() == before {
						t.Errorf("the purge through broker %s returns before broker %s knows of it", n.ID, victim.ID)
					}
				}
			})
		})
	}
}

// A broker that has the only replica of a shard keeps taking requests.
func TestAPurgeSucceedsThroughAnIsolatedBroker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--replicas=1"}}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		w.source("bob", purgedValue)
		w.awaitCopies(1)
		isolated := w.Leader(w.feed)
		defer isolated.Isolate()()
		c.Advance(30 * time.Second)
		w.Must(errorOf(isolated.SDK().PurgeStream(w.Context(), "n/chat/bob", 0)))
	})
}
