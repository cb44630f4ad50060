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
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/services/servicetest/brokertest"
)

// ports holds the pairs of brokers (from, to) between which calls hang.
type ports struct{ hung sync.Map }

func (p *ports) wire(_ int, o *servicetest.Options) {
	from := o.ID
	o.Probe = func(ctx context.Context, to catalog.BrokerRow) error {
		if _, hung := p.hung.Load([2]meta.BrokerID{from, to.ID}); hung {
			<-ctx.Done()
		}
		return ctx.Err()
	}
}

func (p *ports) hang(to *servicetest.Node, from ...*servicetest.Node) {
	for _, n := range from {
		p.hung.Store([2]meta.BrokerID{n.ID, to.ID}, true)
	}
}

// openStreams creates streams and appends a record to each.
func openStreams(c *servicetest.Cluster, prefix string, n int) (ids []meta.ShardID) {
	for i := range n {
		id := c.Nodes[0].Create(fmt.Sprint("logs/", prefix, i))
		c.Append(id, "first")
		ids = append(ids, id)
	}
	return ids
}

func countLed(c *servicetest.Cluster, ids []meta.ShardID, by *servicetest.Node) (n int) {
	for _, id := range ids {
		if c.Leader(id) == by {
			n++
		}
	}
	return n
}

func shardRow(c *servicetest.Cluster, id meta.ShardID) catalog.ShardRow {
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
			c := servicetest.StartCluster(t, 3, servicetest.Options{}, p.wire)
			brokertest.AwaitBrokers(c)
			hung := c.Nodes[victim]
			ids := openStreams(c, "old", 90) // enough for the controller to balance them
			if countLed(c, ids, hung) == 0 {
				t.Fatalf("node %s leads nothing", hung.ID)
			}
			p.hang(hung, c.Nodes...)
			time.Sleep(15 * time.Second)
			ids = append(ids, openStreams(c.Without(hung), "new", 12)...)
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
		c := servicetest.StartCluster(t, 4, servicetest.Options{}, p.wire)
		brokertest.AwaitBrokers(c)
		hung, stopping := c.Nodes[3], c.Nodes[2]
		ids := openStreams(c, "old", 16)
		p.hang(hung, c.Nodes...)
		time.Sleep(15 * time.Second)
		for _, id := range openStreams(c, "new", 8) {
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
		c := servicetest.StartCluster(t, 3, servicetest.Options{}, p.wire)
		brokertest.AwaitBrokers(c)
		leader, asked := c.Nodes[1], c.Nodes[2]
		id := streamLedBy(c, leader)
		p.hang(leader, asked)
		time.Sleep(15 * time.Second)
		c.Without(leader).From(1).Append(id, "second")
		if c.Leader(id) == leader {
			t.Errorf("node %s still sends its clients to node %s", asked.ID, leader.ID)
		}
	})
}

// A leader that reaches the catalog and its clients, but none of its followers, hands its
// shard over by itself and does not take it back.
func TestAnIsolatedLeaderHandsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := servicetest.StartCluster(t, 3, servicetest.Options{})
		brokertest.AwaitBrokers(c)
		isolated := c.Nodes[1]
		id := streamLedBy(c, isolated)
		cut(c, isolated, true)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, err := c.From(1).Send(ctx, id, broker.Append{Batch: producer(1).next("second")}); err != nil {
			t.Fatalf("a client that asks the isolated leader first: %v", err)
		}
		epoch := shardRow(c, id).Epoch
		for range 5 {
			time.Sleep(3 * time.Second)
			c.From(1).Append(id, "more")
		}
		if got := shardRow(c, id).Epoch; got != epoch {
			t.Errorf("epoch = %d, want still %d: the isolated broker deposed a working leader", got, epoch)
		}

		// It does not keep an epoch that it is granted either.
		self, boot := isolated.Broker.Identity()
		if _, err := isolated.Catalog.Grant(t.Context(), shardRow(c, id), self, boot, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if c.Leader(id) == isolated {
			t.Error("the isolated broker keeps an epoch that it cannot open")
		}
	})
}
