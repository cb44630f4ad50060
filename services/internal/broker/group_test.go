package broker_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: N1
func TestN1_GroupsStartAnew(t *testing.T) {
	n := nodetest.StartNode(t, nodetest.Options{})
	old := n.Create("logs/app")
	n.Archive(old, "a", "b")
	commit(n.Cluster(), old, "indexer", 2)
	n.Delete(old)
	id := n.Create("logs/app")
	if at := reached(n.Cluster(), id, "indexer"); at != -1 {
		t.Errorf("the new stream's group begins at %d", at)
	}
	n.Append(id, "c")
	commit(n.Cluster(), id, "indexer", 1)
	stops["killed"](n)
	n.Start()
	if at := reached(n.Cluster(), id, "indexer"); at != 1 {
		t.Errorf("it is at %d", at)
	}
}

// A commit that was acknowledged never goes back, whatever becomes of leaders, their
// processes and their disks.
//
// Rows: B134, B135
func TestB135_PositionsOutliveTheirLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{})
		id := c.Nodes[0].Create("logs/app")
		at := 0
		for _, stop := range []string{"killed", "clean stop", "power cut"} {
			for range 3 {
				c.Nodes.Append(id, fmt.Sprint(at))
				at++
				commit(c, id, "indexer", meta.Offset(at))
			}
			lost := c.Leader(id)
			if at%2 == 0 {
				c.Nodes.Archive(id, fmt.Sprint(at))
				at++
				commit(c, id, "indexer", meta.Offset(at))
			}
			if err := lost.Broker.Checkpoint(c.Context()); err != nil {
				t.Fatal(err)
			}
			commit(c, id, "mailer", meta.Offset(at))
			stops[stop](lost)
			for _, g := range []string{"indexer", "mailer"} {
				if got := reached(c, id, g); got != at {
					t.Errorf("%s: group %s is at %d, it was at %d", stop, g, got, at)
				}
			}
			lost.Start()
			brokertest.AwaitReplicas(c, 10*time.Second, id)
			c.Lead(lost, id)
			if got := reached(c, id, "mailer"); got != at {
				t.Errorf("%s, and back: at %d, it was at %d", stop, got, at)
			}
		}
	})
}

// A shard falls asleep with its groups' positions.
//
// Rows: T14
func TestT14_PositionsSleepWithTheirShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{hibernateAfter}})
		id := n.Create("logs/app")
		n.Archive(id, "a", "b")
		for at := range 3 {
			commit(n.Cluster(), id, "indexer", meta.Offset(at))
			brokertest.AwaitHibernation(n, 3*time.Hour+30*time.Minute, id)
			if got := reached(n.Cluster(), id, "indexer"); got != at {
				t.Errorf("it was at %d, and woke up at %d", at, got)
			}
		}
	})
}

// A quiet group's last commit reaches the bucket by itself, also where the broker that
// took it is gone; from there a position comes back as of the records' end.
//
// Rows: T12, B176
func TestT12_PositionsComeBackFromTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder(t)
		var archived atomic.Int64
		archived.Store(-1)
		r.note = func() any { return int(archived.Load()) }
		n := r.start(small().WithFlags("--segment-age=1s"))
		c := n.Cluster()
		id := n.Create("logs/app")
		n.Append(id, "first")
		r.record(true)
		for i := range 3 {
			n.Append(id, fmt.Sprint(i))
			commit(c, id, "indexer", meta.Offset(2*i+2))
			n.Archive(id, fmt.Sprint(i))
			archived.Store(int64(2*i + 2))
			commit(c, id, "indexer", meta.Offset(2*i+3))
		}
		pictures := r.pictures()
		if len(pictures) < 20 {
			t.Fatalf("only %d moments", len(pictures))
		}
		n.Kill()
		n.Start() // nobody uses the shard from here on
		c.Eventually("the last commit is archived", func() bool {
			d, err := n.Broker.Describe(c.Context(), id)
			return err == nil && d.Copy.Placed < d.Copy.ArchivedEnd && d.Copy.Marks == 0
		})
		pictures = r.pictures()
		n.Kill()
		pictures[len(pictures)-1].note = 7
		for _, p := range pictures {
			if at := restoredAt(t, &p, id); at < p.note.(int) {
				t.Errorf("crash before %s: the group is at %d; with the records in the bucket it had come to %d", p.before, at, p.note)
			}
		}
	})
}

// restoredAt loses every disk, and is where a group is with what the bucket has.
func restoredAt(t *testing.T, p *picture, id meta.ShardID) int {
	t.Helper()
	n := p.withoutDisk(t).start(t, small())
	c := n.Cluster()
	defer n.Kill()
	row, err := n.Catalog.Shard(c.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Broker.Abandon(c.Context(), id, []meta.StorageID{row.Members[0].Storage}, false); err != nil {
		t.Fatalf("crash before %s, all disks lost: %v", p.before, err)
	}
	at, end := reached(c, id, "indexer"), tail(n, id)
	if at > int(end) {
		t.Errorf("crash before %s: the group is at %d, the records end at %d", p.before, at, end)
	}
	return at
}

// What a group is told to forget is forgotten in the bucket too, where its leader is gone by
// then and nobody uses the stream any more: a restore would bring the group back.
//
// Rows: T8, T12
func TestT12_GroupsStayForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, nodetest.Options{Flags: []string{"--segment-age=2m"}})
		id := c.Nodes[0].Create("logs/app")
		commit(c, id, "indexer", 0)
		c.Nodes.Archive(id, "a", "b")
		time.Sleep(3 * time.Minute)
		old := c.Leader(id)
		if _, err := old.Broker.Commit(c.Context(), id, broker.Commit{Group: "indexer", Forget: true}); err != nil {
			t.Fatal(err)
		}
		d, err := old.Broker.Describe(c.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second) // not archived yet, and all copies are at rest
		old.Kill()
		rest := c.Nodes.Without(old)
		c.Lead(rest[0], id)
		brokertest.Await(t, time.Hour, "the forgotten group to reach the bucket", func() bool {
			return newest(rest[0], id).ArchivedEnd > d.Copy.Last
		})
	})
}
