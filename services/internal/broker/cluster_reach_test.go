package broker_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// ports holds the pairs of brokers (from, to) between which calls hang.
type ports struct{ hung sync.Map }

// wire is the [nodetest.Tune] that makes the probes between those pairs hang.
func (p *ports) wire(n *nodetest.Node, o *node.Options) {
	nodetest.TuneTransport(func(_ *nodetest.Node, calls *node.Transport) {
		probe := calls.Probe
		calls.Probe = func(ctx context.Context, to catalog.BrokerRow) (fitness.Answer, error) {
			if _, hung := p.hung.Load([2]meta.BrokerID{n.ID, to.ID}); hung {
				<-ctx.Done()
				return fitness.Answer{}, ctx.Err()
			}
			return probe(ctx, to)
		}
	})(n, o)
}

func (p *ports) hang(to *nodetest.Node, from ...*nodetest.Node) {
	for _, n := range from {
		p.hung.Store([2]meta.BrokerID{n.ID, to.ID}, true)
	}
}

// openStreams creates streams and appends a record to each.
func openStreams(nodes nodetest.Nodes, prefix string, n int) (ids []meta.ShardID) {
	for i := range n {
		id := nodes[0].Create(fmt.Sprint("logs/", prefix, i))
		nodes.Append(id, "first")
		ids = append(ids, id)
	}
	return ids
}

func countLed(c *nodetest.Cluster, ids []meta.ShardID, by *nodetest.Node) (n int) {
	for _, id := range ids {
		if c.Leader(id) == by {
			n++
		}
	}
	return n
}

func shardRow(c *nodetest.Cluster, id meta.ShardID) catalog.ShardRow {
	c.T.Helper()
	row, err := c.Nodes[0].Catalog.Shard(c.T.Context(), id)
	if err != nil {
		c.T.Fatal(err)
	}
	return row
}

// A broker whose port hangs keeps its lease and its connections to its peers. It loses its
// shards and is given no more, whether or not it is the controller, until it answers again.
func TestABrokerWhosePortHangsLeadsNothing(t *testing.T) {
	for victim := range 2 { // node a is the controller
		synctest.Test(t, func(t *testing.T) {
			var p ports
			c := trio(t, nodetest.Options{}, p.wire)
			hung := c.Nodes[victim]
			ids := openStreams(c.Nodes, "old", 90) // enough for the controller to balance them
			if countLed(c, ids, hung) == 0 {
				t.Fatalf("node %s leads nothing", hung.ID)
			}
			p.hang(hung, c.Nodes...)
			time.Sleep(15 * time.Second)
			ids = append(ids, openStreams(c.Nodes.Without(hung), "new", 12)...)
			for _, wait := range []time.Duration{0, 3 * time.Minute} {
				time.Sleep(wait)
				if n := countLed(c, ids, hung); n > 0 {
					t.Fatalf("node %s hangs and leads %d shards after %v more, want none", hung.ID, n, wait)
				}
			}
			if got := len(shardRow(c, ids[len(ids)-1]).Members); got != 3 {
				t.Errorf("a new shard has %d members, want 3", got)
			}
			p.hung.Clear()
			brokertest.Await(t, 3*time.Minute, "the broker that answers again to lead a shard", func() bool {
				return countLed(c, ids, hung) > 0
			})
		})
	}
}

func TestABrokerWhosePortHangsIsNoSuccessorAndNoNewMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p ports
		c := nodetest.Start(t, nodetest.Options{Brokers: 4}.With(p.wire))
		hung, stopping := c.Nodes[3], c.Nodes[2]
		ids := openStreams(c.Nodes, "old", 16)
		p.hang(hung, c.Nodes...)
		time.Sleep(15 * time.Second)
		for _, id := range openStreams(c.Nodes, "new", 8) {
			if row := shardRow(c, id); len(row.Members) != 3 || slices.ContainsFunc(row.Members, func(m meta.Member) bool { return m.Broker == hung.ID }) {
				t.Errorf("members of a new shard = %v, want three without node %s", row.Members, hung.ID)
			}
		}
		stopping.Broker.HandOver(t.Context())
		if n := countLed(c, ids, hung); n > 0 {
			t.Errorf("node %s hangs and was handed %d shards, want none", hung.ID, n)
		}
	})
}

// Only one broker, which is not the controller, cannot call the leader. Its clients are served.
func TestABrokerTakesOverFromALeaderThatOnlyItCannotCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p ports
		c := trio(t, nodetest.Options{}, p.wire)
		leader, asked := c.Nodes[1], c.Nodes[2]
		id := streamLedBy(c, leader)
		p.hang(leader, asked)
		time.Sleep(15 * time.Second)
		c.Nodes.Without(leader).From(1).Append(id, "second")
		if c.Leader(id) == leader {
			t.Errorf("node %s still sends its clients to node %s", asked.ID, leader.ID)
		}
	})
}

// A leader that reaches the catalog and its clients, but none of its followers, hands its
// shard over by itself and does not take it back.
func TestAnIsolatedLeaderHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3})
		isolated := c.Nodes[1]
		id := streamLedBy(c, isolated)
		cut(c, isolated, true)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, err := c.Nodes.From(1).Send(ctx, id, broker.Append{Batch: producer(1).next("second")}); err != nil {
			t.Fatalf("a client that asks the isolated leader first: %v", err)
		}
		epoch := shardRow(c, id).Epoch
		for range 5 {
			time.Sleep(3 * time.Second)
			c.Nodes.From(1).Append(id, "more")
		}
		if got := shardRow(c, id).Epoch; got != epoch {
			t.Errorf("epoch = %d, want still %d: the isolated broker deposed a working leader", got, epoch)
		}

		// It does not keep an epoch that it is granted either.
		self, boot := isolated.Broker.Identity()
		if _, err := isolated.Catalog.Shards().Grant(t.Context(), shardRow(c, id), self, boot, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if c.Leader(id) == isolated {
			t.Error("the isolated broker keeps an epoch that it cannot open")
		}
	})
}
