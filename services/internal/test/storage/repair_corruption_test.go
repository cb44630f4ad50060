package storage_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal"
)

// A follower whose leader does not archive copies the leader's log again.
func TestCorruptFollowerIsCopiedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &brokertest.Journal{}
		o := options(3).With(nodetest.TuneTransport(func(_ *nodetest.Node, peers *node.Transport) {
			peers.Capture = func(context.Context, catalog.BrokerRow, []meta.ShardID) ([]snapshot.Captured, error) {
				return nil, meta.Errorf(meta.ErrUnavailable, "uploads are refused")
			}
		}))
		o.Logger = j.Logger()
		c := nodetest.Start(t, o)
		id := c.Nodes[0].Create("logs/app")
		values := brokertest.Numbered(c.Nodes.Append, id)
		_, follower, other := brokertest.Roles(t, c, id)
		brokertest.Corrupt(t, follower.Disk, "record-5.")
		other.Kill()
		brokertest.ReadLocally(follower.Broker, id)
		time.Sleep(time.Minute)
		if j.Has("discarded a corrupt replica") || len(follower.Broker.Ailing()) != 1 {
			t.Fatalf("with one other replica running, the corrupt one must be kept and reported:\n%s", j.End(10))
		}
		other.Start()
		awaitRebuilt(t, c, id, values)
		if !j.Has("discarded a corrupt replica") {
			t.Fatalf("the replica was not discarded:\n%s", j.End(10))
		}
		follower.Kill()
		follower.Start()
		if ailing := follower.Broker.Ailing(); len(ailing) > 0 {
			t.Fatalf("after a restart: %v", ailing)
		}
	})
}

func TestCorruptionFoundAtStartIsRepaired(t *testing.T) {
	hurts := map[string]func(*testing.T, *nodetest.Node){
		"entry":        func(t *testing.T, n *nodetest.Node) { brokertest.Corrupt(t, n.Disk, "record-5.") },
		"frame header": func(t *testing.T, n *nodetest.Node) { brokertest.FlipFact(t, n.Disk, wal.FactFrame, 8) },
		"group header": func(t *testing.T, n *nodetest.Node) { brokertest.FlipFact(t, n.Disk, wal.FactGroup, 16) },
		"checkpoint":   func(t *testing.T, n *nodetest.Node) { brokertest.FlipFact(t, n.Disk, wal.FactCheckpoint, 30) },
	}
	stops := []string{"killed leader", "killed follower", "stopped follower"}
	for name, hurt := range hurts {
		for _, how := range nodetest.Sized(stops, stops[:1]) {
			t.Run(name+" of a "+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := nodetest.Start(t, options(3))
					id := c.Nodes[0].Create("logs/app")
					c.Nodes.Append(id, "first")
					leader, n, _ := brokertest.Roles(t, c, id)
					if how == "killed leader" {
						n = leader
					}
					if err := n.Broker.Checkpoint(t.Context()); err != nil {
						t.Fatal(err)
					}
					values := append([]string{"first"}, brokertest.Numbered(c.Nodes.Append, id)...)
					if how == "stopped follower" {
						if err := n.Stop(); err != nil {
							t.Fatal(err)
						}
					}
					n.Kill()
					hurt(t, n)
					n.Start()
					awaitRebuilt(t, c, id, values)
				})
			})
		}
	}
}

// A replica that lost entries in the replay stays untrusted, also after another kill.
func TestCutReplicaStaysUntrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, options(3))
		id := c.Nodes[0].Create("logs/app")
		c.Nodes.Append(id, "first")
		leader, follower, behind := brokertest.Roles(t, c, id)
		behind.Kill()
		values := append([]string{"first"}, brokertest.Numbered(c.Nodes.Append, id)...)
		leader.Kill()
		follower.Kill()
		brokertest.Corrupt(t, follower.Disk, "record-5.")
		behind.Start()
		for range 2 {
			follower.Start()
			if brokertest.AppendSoon(c.Nodes, id, "too early") == nil {
				t.Fatal("a leader was elected without the acknowledged records")
			}
			follower.Kill()
		}
		follower.Start()
		leader.Start()
		awaitRebuilt(t, c, id, values)
	})
}

// followAdvice abandons a shard as an error message says.
func followAdvice(t *testing.T, err error, n *nodetest.Node, id meta.ShardID) meta.StorageID {
	t.Helper()
	self, _ := n.Broker.Identity()
	if advice := fmt.Sprintf("varve shard abandon %s --shard 0 --lost %s", id.Stream, self.Storage); err == nil || !strings.Contains(err.Error(), advice) {
		t.Fatalf("error = %v, want the advice %q", err, advice)
	}
	return self.Storage
}

func TestSameCorruptionOnEveryReplicaWaitsForAnOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := &brokertest.Journal{}
		o := options(3)
		o.Logger = j.Logger()
		c := nodetest.Start(t, o)
		id, other := c.Nodes[0].Create("logs/app"), c.Nodes[0].Create("logs/other")
		values := brokertest.Numbered(c.Nodes.Append, id)
		for _, n := range c.Nodes {
			brokertest.CorruptRunning(t, n, "record-5.")
		}
		brokertest.ReadLocally(c.Leader(id).Broker, id)
		time.Sleep(2 * time.Minute)
		before, _ := c.Nodes[0].Broker.Describe(t.Context(), id)
		time.Sleep(2 * time.Minute)
		if after, _ := c.Nodes[0].Broker.Describe(t.Context(), id); after.Row.Epoch != before.Row.Epoch || j.Has("discarded a corrupt replica") {
			t.Fatalf("epoch %d, then %d; want one leader and no replica discarded:\n%s", before.Row.Epoch, after.Row.Epoch, j.End(10))
		}
		c.Nodes.Archive(other, "unharmed")
		brokertest.Want(t, c.Nodes.Read(id, 6), values[6:]...)
		var lost []meta.StorageID
		for _, n := range c.Nodes {
			lost = append(lost, followAdvice(t, n.Broker.Ailing()[id], n, id))
		}
		if err := c.Nodes.Do(t.Context(), func(b *broker.Broker) error {
			_, err := b.Abandon(t.Context(), id, lost, false)
			return err
		}); err != nil {
			t.Fatal(err)
		}
		awaitRebuilt(t, c, id, values[:5])
	})
}

// The only replica keeps everything until an operator abandons it, and then loses only the
// records from the corrupt one on.
func TestOnlyReplicaIsKept(t *testing.T) {
	for _, how := range []string{"running", "killed", "killed with a new storage id"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := nodetest.StartNode(t, options(1))
				id, other := n.Create("logs/app"), n.Create("logs/other")
				values := brokertest.Numbered(n.Append, id)
				n.Append(other, "unharmed")
				first, _ := n.Broker.Identity()
				if how != "running" {
					n.Kill()
				}
				brokertest.CorruptRunning(t, n, "record-5.")
				if how == "killed with a new storage id" {
					if err := n.Disk.Remove(n.Data() + "/run-state"); err != nil {
						t.Fatal(err)
					}
				}
				if how != "running" {
					n.Start()
				}
				for range 2 { // the same after a checkpoint, an erasure and a restart
					got, err := n.TryRead(t.Context(), id, 0)
					if how == "running" {
						brokertest.Want(t, got, values[:5]...)
						brokertest.WantError(t, err, meta.ErrCorrupt)
						if followAdvice(t, err, n, id); !strings.Contains(err.Error(), "from offset 6 on") {
							t.Fatalf("error = %v, want the offset at which reads go on", err)
						}
						brokertest.Want(t, n.Read(id, 6), values[6:]...)
					}
					time.Sleep(time.Minute)
					if _, err := brokertest.Send(n, id, nodetest.Batch(batch.NoProducer(), "refused")); !broker.Waits(err) {
						t.Fatalf("append: %v, want a shard without a quorum", err)
					}
					followAdvice(t, n.Broker.Ailing()[id], n, id)
					brokertest.Want(t, n.Read(other, 0), "unharmed")
					if len(brokertest.FilesHolding(t, n.Disk, "record-9.")) == 0 {
						t.Fatal("the records after the corrupt one were destroyed")
					}
					n.Kill()
					n.Start()
				}
				if done, err := n.Broker.Abandon(t.Context(), id, []meta.StorageID{first.Storage}, false); err != nil || done.Next != 5 {
					t.Fatalf("abandon = %+v, %v, want 5 records kept", done, err)
				}
				n.Append(id, "new")
				n.Kill()
				n.Start()
				n.Archive(id, "archived")
				brokertest.Want(t, n.Read(id, 0), append(values[:5:5], "new", "archived")...)
				if ailing := n.Broker.Ailing(); len(ailing) > 0 {
					t.Fatalf("after the abandon: %v", ailing)
				}
			})
		})
	}
}

// Corruption that may have destroyed any record is salvaged automatically only while the
// other replicas are healthy.
func TestIrreplaceableLogIsLeftAsFound(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " brokers"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, options(size))
				id := c.Nodes[0].Create("logs/app")
				values := brokertest.Numbered(c.Nodes.Append, id)
				hurt, row := c.Nodes[:min(size, 2)], brokertest.Row(t, c.Nodes[0], id)
				for _, n := range hurt {
					n.Kill()
					brokertest.FlipFact(t, n.Disk, wal.FactFrame, 8)
				}
				for _, n := range c.Nodes.Without(hurt...) { // a leader that keeps running would refill them
					n.Kill()
					n.Start()
				}
				for _, n := range hurt {
					err := n.TryStart()
					if brokertest.WantError(t, err, meta.ErrCorrupt); !strings.Contains(err.Error(), "varve wal salvage") || len(brokertest.FilesHolding(t, n.Disk, "record-9.")) == 0 {
						t.Fatalf("error = %v, want the advice to salvage and the log unchanged", err)
					}
				}
				var lost []meta.StorageID
				for _, n := range hurt {
					if _, err := wal.Salvage(n.Disk, n.Data(), false); err != nil {
						t.Fatal(err)
					}
					n.Start()
					member, _ := row.Member(n.ID)
					lost = append(lost, member.Storage)
				}
				if size == 1 {
					values = values[:7]
				} else if err := c.Nodes.Do(t.Context(), func(b *broker.Broker) error {
					_, err := b.Abandon(t.Context(), id, lost, false)
					return err
				}); err != nil {
					t.Fatal(err)
				}
				c.Nodes.Append(id, "new")
				brokertest.Want(t, c.Nodes.Read(id, 0), append(values, "new")...)
			})
		})
	}
}
