package storage_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// awaitRebuilt waits until every replica is healthy, and checks that each one can lead and serve
// all records.
func awaitRebuilt(t *testing.T, c *nodetest.Cluster, id meta.ShardID, values []string) {
	t.Helper()
	unhealthy := func(n *nodetest.Node) bool {
		d, err := n.Broker.Describe(t.Context(), id)
		return err != nil || len(n.Broker.Ailing()) > 0 || !slices.Contains(d.Row.Members, d.Self)
	}
	c.Settle()
	c.Eventually("every broker is a healthy member", func() bool { return !slices.ContainsFunc(c.Nodes, unhealthy) })
	for _, n := range c.Nodes {
		if damage, err := n.Broker.Log().Verify(t.Context(), n.Broker.Number(id)); damage != nil || err != nil {
			t.Fatalf("the log of broker %s is still corrupt: %v, %v", n.ID, damage, err)
		}
	}
	for _, n := range c.Nodes {
		synctest.Wait() // A former leader has heard that it was replaced.
		c.Lead(n, id)
		values = append(values, "led by "+string(n.ID))
		a := broker.Append{Batch: nodetest.Batch(batch.NoProducer(), values[len(values)-1])}
		if _, err := nodetest.SendTo(c.Context(), n.Broker, id, a); err != nil {
			t.Fatalf("appending at broker %s: %v", n.ID, err)
		}
		got, err := nodetest.ReadFrom(t.Context(), n.Broker, id, 0)
		if err != nil {
			t.Fatalf("reading at broker %s: %v", n.ID, err)
		}
		brokertest.Want(t, got, values...)
	}
}

func TestCorruptLeaderResigns(t *testing.T) {
	for name, meet := range map[string]func(*testing.T, *nodetest.Cluster, meta.ShardID, *nodetest.Node) []string{
		"archiving": func(_ *testing.T, c *nodetest.Cluster, id meta.ShardID, _ *nodetest.Node) []string {
			// The leader resigns during the append, so it needs a producer that can repeat it.
			c.Eventually("the record is archived", func() bool {
				a := broker.Append{Batch: nodetest.Batch(batch.Producer{ID: 1}, "archived"), Level: replica.Archive}
				_, err := nodetest.SendTo(c.Context(), c.Leader(id).Broker, id, a)
				return err == nil
			})
			return []string{"archived"}
		},
		"a client's read": func(t *testing.T, c *nodetest.Cluster, id meta.ShardID, _ *nodetest.Node) []string {
			if got := c.ReadThrough(c.Leader(id), id, 0); len(got) != 10 {
				t.Fatalf("read %q, want 10 records", got)
			}
			return nil
		},
		"catching up a follower": func(_ *testing.T, c *nodetest.Cluster, _ meta.ShardID, follower *nodetest.Node) []string {
			follower.Kill()
			c.Settle()
			follower.Disk = vfstest.NewMem(9)
			follower.Start()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, options(3), func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("logs/app", 1)[0]
				values := brokertest.Numbered(c.Append, id)
				time.Sleep(5 * time.Second) // the entries leave the leader's memory
				leader, follower, _ := brokertest.Roles(t, c, id)
				brokertest.CorruptRunning(t, leader, "record-5.")
				awaitRebuilt(t, c, id, append(values, meet(t, c, id, follower)...))
			})
		})
	}
}

// Each replica has another entry corrupt: together they still hold every record.
func TestCorruptionOnEveryReplicaLosesNothing(t *testing.T) {
	nodetest.Run(t, options(3), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		values := brokertest.Numbered(c.Append, id)
		leader, one, two := brokertest.Roles(t, c, id)
		for i, n := range []*nodetest.Node{leader, one, two} {
			brokertest.Corrupt(t, n.Disk, values[2+3*i])
			brokertest.ReadLocally(n.Broker, id)
		}
		awaitRebuilt(t, c, id, values)
	})
}

// A leader that restarts within its lease keeps its shards, and starts an epoch only when one is
// needed. No client uses the shard here, so the repair must ask for it.
func TestIdleShardIsRepairedAfterItsLeaderRestarts(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		t.Run("corrupt "+role, func(t *testing.T) {
			nodetest.Run(t, options(3), func(t *testing.T, c *nodetest.Cluster) {
				id := c.Create("logs/app", 1)[0]
				values := brokertest.Numbered(c.Append, id)
				leader, corrupt, _ := brokertest.Roles(t, c, id)
				if role == "leader" {
					corrupt = leader
				}
				leader.Kill()
				corrupt.Kill()
				brokertest.Corrupt(t, corrupt.Disk, "record-5.")
				c.Start()
				c.Within(20*time.Second, "the corrupt replica is repaired", func() bool {
					return len(corrupt.Broker.Ailing()) == 0
				})
				awaitRebuilt(t, c, id, values)
			})
		})
	}
}
