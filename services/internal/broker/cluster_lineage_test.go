package broker_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// abandonAllBut asks a node to give up all members of a shard but its own.
func abandonAllBut(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, id meta.ShardID) (a broker.Abandoned) {
	t.Helper()
	var lost []meta.StorageID
	self, _ := n.Broker.Identity()
	for _, m := range shardRow(c, id).Members {
		if m != self {
			lost = append(lost, m.Storage)
		}
	}
	a, err := n.Broker.Abandon(t.Context(), id, lost, false)
	if err != nil {
		t.Fatalf("abandon: %v", err)
	}
	return a
}

// wantCut checks that cursors and commits of an earlier lineage are valid up to an offset and no further.
func wantCut(t *testing.T, n *nodetest.Node, id meta.ShardID, earlier meta.Lineage, cut meta.Offset) {
	t.Helper()
	current, err := n.Broker.Lead(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	for at := range cut + 2 {
		if got, err := n.Broker.Continues(t.Context(), id, earlier, current, at); err != nil || got != (at <= cut) {
			t.Errorf("cursor at offset %d with the cut at %d: valid = %t, %v", at, cut, got, err)
		}
		p, err := n.Broker.Commit(t.Context(), id, broker.Commit{Group: "g", Offset: at, Rewind: true, Lineage: earlier})
		if (err == nil) != (at <= cut) || p.Lineage != current {
			t.Errorf("commit of offset %d with the cut at %d: lineage %d, %v", at, cut, p.Lineage, err)
		}
	}
}

// A leader that is still in its epoch has every committed entry, so it can rebuild both of its
// followers. Nothing is given up and the lineage stays.
func TestALiveLeaderRebuildsTwoFollowersWithNewStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{})
		id := streamLedBy(c, c.Nodes[0])
		c.Nodes.Archive(id, "archived")
		before := c.Nodes.Append(id, "in the log")
		for _, n := range c.Nodes[1:] {
			n.Kill()
		}
		for i, n := range c.Nodes[1:] {
			n.StartOn(vfstest.NewMem(uint64(8 + i)))
		}
		if after := c.Nodes.Append(id, "after"); after.Lineage != before.Lineage {
			t.Errorf("lineage = %d, want still %d", after.Lineage, before.Lineage)
		}
		brokertest.AwaitReplicas(c, 30*time.Second, id)
		c.Nodes[0].Kill()
		if got, want := c.Nodes.Read(id, 0), []string{"first", "archived", "in the log", "after"}; !slices.Equal(got, want) {
			t.Errorf("records on the rebuilt followers = %q, want %q", got, want)
		}
	})
}

func TestAbandonBesideALiveLeaderKeepsCursors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 3, Flags: []string{"--hibernate-after=5m"}}.With(withoutMover))
		leader := c.Nodes[0]
		id := streamLedBy(c, leader)
		c.Nodes.Append(id, "second")
		if _, err := leader.Broker.Abandon(t.Context(), id, nil, true); !errors.Is(err, meta.ErrInvalid) {
			t.Fatalf("abandon of a healthy shard: %v, want a refusal", err)
		}
		var abandons []broker.Abandoned
		for round := range 2 {
			for i, n := range c.Nodes[1:] {
				n.Kill()
				n.StartOn(vfstest.NewMem(uint64(10*round + 8 + i)))
			}
			time.Sleep(time.Second)
			abandons = append(abandons, abandonAllBut(t, c, leader, id))
			c.Nodes.Append(id, "new 1", "new 2")
			brokertest.AwaitReplicas(c, time.Minute, id)
		}
		if a, b := abandons[0].Next, abandons[1].Next; a != 2 || b != 4 {
			t.Fatalf("the abandons kept offsets below %d and %d, want 2 and 4", a, b)
		}
		brokertest.AwaitHibernation(leader, 15*time.Minute, id)
		c.Nodes.Append(id, "awake")
		for _, a := range abandons {
			wantCut(t, c.Leader(id), id, a.Old, a.Next)
		}
	})
}

// staleSurvivor returns a cluster in which only node a runs. Its log ends in records that were
// never committed; a later leader committed others at the same offsets.
func staleSurvivor(t *testing.T, commit func(others nodetest.Nodes, id meta.ShardID)) (*nodetest.Cluster, meta.ShardID) {
	away := newCuts(3)
	c := trio(t, nodetest.Options{}, withoutMover, away.wrap)
	stale := c.Nodes[0]
	id := streamLedBy(c, stale)
	cut(c, stale, true)
	for range 8 {
		if err := stale.Broker.Append(t.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "never committed")}, func(broker.Result, error) {}); err != nil {
			t.Fatal(err)
		}
	}
	away[0].Store(true)
	time.Sleep(10 * time.Second)
	commit(c.Nodes.Without(stale), id)
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	away[0].Store(false)
	time.Sleep(10 * time.Second)
	return c, id
}

func TestCursorsAreNotValidInTheUncommittedTailOfASurvivor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, id := staleSurvivor(t, func(others nodetest.Nodes, id meta.ShardID) { others.Append(id, "committed 1", "committed 2") })
		a := abandonAllBut(t, c, c.Nodes[0], id)
		if a.Source != broker.FromCopy || a.Next != 9 {
			t.Fatalf("abandon = %+v, want the replica's 9 records kept", a)
		}
		wantCut(t, c.Nodes[0], id, a.Old, 1)
	})
}

// The survivor's log is longer than the archive, but the archive proves that it is stale.
func TestAbandonPrefersTheArchiveToAReplicaThatContradictsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, id := staleSurvivor(t, func(others nodetest.Nodes, id meta.ShardID) { others.Archive(id, "archived") })
		a := abandonAllBut(t, c, c.Nodes[0], id)
		c.Nodes.Append(id, "after")
		if got, want := c.Nodes.Read(id, 0), []string{"first", "archived", "after"}; a.Source != broker.FromBucket || !slices.Equal(got, want) {
			t.Errorf("records after an abandon from the %s = %q, want %q from the bucket", a.Source, got, want)
		}
		wantCut(t, c.Nodes[0], id, a.Old, 2)
	})
}

// The first record is corrupt and nothing is archived, so the next lineage uses every offset again.
func TestNoCursorIsValidInADiscardedCorruptLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{})
		id := n.Create("logs/app")
		brokertest.Numbered(n.Append, id)
		rot(t, n.Disk, "record-0.")
		brokertest.ReadLocally(n.Broker, id)
		time.Sleep(time.Minute)
		self, _ := n.Broker.Identity()
		a, err := n.Broker.Abandon(t.Context(), id, []meta.StorageID{self.Storage}, false)
		if err != nil || a.Source != broker.FromNothing {
			t.Fatalf("abandon = %+v, %v; want nothing kept", a, err)
		}
		n.Append(id, "new 1", "new 2")
		wantCut(t, n, id, a.Old, 0)
	})
}

func TestDescribeDoesNotWaitForAStoreThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Append(id, "one")
		n.Faults.Inject(fault.Fault{Delay: time.Hour, Times: 100})
		ctx := c.Context()
		d, err := n.Broker.Describe(ctx, id)
		if err == nil || ctx.Err() != nil || !d.Held || d.Copy.Next != 1 {
			t.Errorf("Describe = %+v, %v; want the replica's state and the store's error before the caller's deadline", d.Copy, err)
		}
	})
}
