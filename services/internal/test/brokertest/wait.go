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
	"github.com/varve-io/varve/services/internal/test/nodetest"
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
func AwaitAll(c *nodetest.Cluster, limit time.Duration, what string, holds func(*nodetest.Node) bool) {
	c.T.Helper()
	Await(c.T, limit, what, func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *nodetest.Node) bool { return n.Broker != nil && !holds(n) })
	})
}

// AwaitReplicas waits until a shard has as many members as it should, and each of them is trusted
// and knows that the leader's whole log is committed.
func AwaitReplicas(c *nodetest.Cluster, limit time.Duration, id meta.ShardID) {
	c.T.Helper()
	Await(c.T, limit, "every replica to catch up", func() bool {
		leader := c.Leader(id)
		if leader == nil || !leader.Running() {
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
		return current == len(row.Members) && current >= min(leader.Broker.ConfiguredReplicas(), len(c.Nodes))
	})
}

// AwaitHibernation waits until the shards hibernate and the node has dropped its replicas of them.
func AwaitHibernation(n *nodetest.Node, limit time.Duration, ids ...meta.ShardID) {
	n.Cluster().T.Helper()
	Await(n.Cluster().T, limit, "hibernation", func() bool {
		return !slices.ContainsFunc(ids, func(id meta.ShardID) bool {
			return n.Broker.Number(id) != 0 || Row(n.Cluster().T, n, id).State != catalog.ShardHibernating
		})
	})
}

// AwaitArchived waits until a node's logs of the shards hold nothing that the bucket lacks.
func AwaitArchived(n *nodetest.Node, limit time.Duration, ids ...meta.ShardID) {
	n.Cluster().T.Helper()
	Await(n.Cluster().T, limit, "every record to be archived and every mark confirmed", func() bool {
		return !slices.ContainsFunc(ids, func(id meta.ShardID) bool {
			v, held := n.Broker.ReplicaView(id)
			return !held || v.Archived != v.Next || v.Marks != 0
		})
	})
}

// AwaitTrim waits until a shard's newest manifest has the given start offset and is confirmed.
func AwaitTrim(n *nodetest.Node, limit time.Duration, id meta.ShardID, start meta.Offset) {
	n.Cluster().T.Helper()
	Await(n.Cluster().T, limit, fmt.Sprint("a manifest with start offset ", start), func() bool {
		m := Newest(n, id)
		v, _ := n.Broker.ReplicaView(id)
		return m != nil && m.StartOffset == start && v.Marks == 0
	})
}

// AwaitPurges waits until the catalog has no open purge.
func AwaitPurges(n *nodetest.Node, limit time.Duration) {
	n.Cluster().T.Helper()
	Await(n.Cluster().T, limit, "every purge to end", func() bool {
		open, err := catalogtest.OpenPurges(n.Cluster().T.Context(), n.Catalog)
		return err == nil && len(open) == 0
	})
}

// AwaitSnapshots waits until the catalog has count snapshots, all of which are kept.
func AwaitSnapshots(n *nodetest.Node, limit time.Duration, count int) {
	n.Cluster().T.Helper()
	Await(n.Cluster().T, limit, fmt.Sprint(count, " kept snapshots and no other"), func() bool {
		rows, err := n.Catalog.Snapshots().List(n.Cluster().T.Context())
		unfinished := func(row catalog.SnapshotRow) bool { return row.State != catalog.SnapshotKept }
		return err == nil && len(rows) == count && !slices.ContainsFunc(rows, unfinished)
	})
}
