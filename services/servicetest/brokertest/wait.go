package brokertest

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/services/servicetest"
)

// Await advances the simulated time until a condition holds, and fails the test if it does not hold
// within the limit. It checks the condition only while every other goroutine is blocked.
func Await(t testing.TB, limit time.Duration, what string, holds func() bool) {
	t.Helper()
	began := time.Now()
	for {
		synctest.Wait()
		if holds() {
			return
		}
		waited := time.Since(began)
		if waited >= limit {
			t.Fatalf("still waiting after %v for %s", limit, what)
		}
		time.Sleep(min(10*time.Millisecond+waited/16, limit-waited))
	}
}

// AwaitAll is [Await] for a condition that must hold on every running node.
func AwaitAll(c *servicetest.Cluster, limit time.Duration, what string, holds func(*servicetest.Node) bool) {
	c.T.Helper()
	Await(c.T, limit, what, func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *servicetest.Node) bool { return n.Broker != nil && !holds(n) })
	})
}

// AwaitBrokers waits until a new cluster has a controller and every broker knows all others.
func AwaitBrokers(c *servicetest.Cluster) {
	c.T.Helper()
	time.Sleep(2 * time.Second) // The first probes are sent on a timer, and their answers are not visible.
	AwaitAll(c, 2*time.Second, "the brokers to know each other", func(n *servicetest.Node) bool {
		controller, err := n.Catalog.Elections().Controller(c.T.Context())
		return err == nil && controller != "" && len(n.Broker.Registry().All()) == len(c.Nodes)
	})
}

// AwaitReplicas waits until a shard has as many members as it should, and each of them is trusted
// and knows that the leader's whole log is committed.
func AwaitReplicas(c *servicetest.Cluster, limit time.Duration, id meta.ShardID) {
	c.T.Helper()
	Await(c.T, limit, "every replica to catch up", func() bool {
		leader := c.Leader(id)
		if leader == nil {
			return false
		}
		row, current := Row(c.T, leader, id), 0
		led, _ := leader.Broker.ReplicaView(id)
		for _, n := range c.Nodes {
			if n.Broker == nil {
				continue
			}
			self, _ := n.Broker.Identity()
			v, held := n.Broker.ReplicaView(id)
			trusted := slices.Contains(row.Members, self) && n.Broker.Ailing()[id] == nil
			if held && trusted && v.LastEpoch == row.Epoch && v.Commit == led.Last {
				current++
			}
		}
		return current == len(row.Members) && current >= min(leader.Copies, len(c.Nodes))
	})
}

// AwaitHibernation waits until the shards hibernate and the node has dropped its replicas of them.
func AwaitHibernation(n *servicetest.Node, limit time.Duration, ids ...meta.ShardID) {
	n.T.Helper()
	Await(n.T, limit, "hibernation", func() bool {
		return !slices.ContainsFunc(ids, func(id meta.ShardID) bool {
			return n.Broker.Number(id) != 0 || Row(n.T, n, id).State != catalog.ShardHibernating
		})
	})
}

// AwaitArchived waits until a node's logs of the shards hold nothing that the bucket lacks.
func AwaitArchived(n *servicetest.Node, limit time.Duration, ids ...meta.ShardID) {
	n.T.Helper()
	Await(n.T, limit, "every record to be archived and every mark confirmed", func() bool {
		return !slices.ContainsFunc(ids, func(id meta.ShardID) bool {
			v, held := n.Broker.ReplicaView(id)
			return !held || v.Archived != v.Next || v.Marks != 0
		})
	})
}

// AwaitTrim waits until a shard's newest manifest has the given start offset and is confirmed.
func AwaitTrim(n *servicetest.Node, limit time.Duration, id meta.ShardID, start meta.Offset) {
	n.T.Helper()
	Await(n.T, limit, fmt.Sprint("a manifest with start offset ", start), func() bool {
		m := Newest(n, id)
		v, _ := n.Broker.ReplicaView(id)
		return m != nil && m.StartOffset == start && v.Marks == 0
	})
}

// AwaitPurges waits until the catalog has no open purge.
func AwaitPurges(n *servicetest.Node, limit time.Duration) {
	n.T.Helper()
	Await(n.T, limit, "every purge to end", func() bool {
		open, err := catalogtest.OpenPurges(n.T.Context(), n.Catalog)
		return err == nil && len(open) == 0
	})
}

// AwaitSnapshots waits until the catalog has count snapshots, all of which are kept.
func AwaitSnapshots(n *servicetest.Node, limit time.Duration, count int) {
	n.T.Helper()
	Await(n.T, limit, fmt.Sprint(count, " kept snapshots and no other"), func() bool {
		rows, err := n.Catalog.Snapshots().List(n.T.Context())
		unfinished := func(row catalog.SnapshotRow) bool { return row.State != catalog.SnapshotKept }
		return err == nil && len(rows) == count && !slices.ContainsFunc(rows, unfinished)
	})
}
