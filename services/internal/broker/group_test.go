package broker_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/services/servicetest/brokertest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

// Rows: N1
func TestN1_GroupsStartAnew(t *testing.T) {
	n := servicetest.Start(t, servicetest.Options{})
	old := n.Create("logs/app")
	n.Archive(old, "a", "b")
	commit(alone(n), old, "indexer", 2)
	n.Delete(old)
	id := n.Create("logs/app")
	if at := reached(alone(n), id, "indexer"); at != -1 {
		t.Errorf("the new stream's group begins at %d", at)
	}
	n.Append(id, "c")
	commit(alone(n), id, "indexer", 1)
	n.Restart(stops["killed"](n))
	if at := reached(alone(n), id, "indexer"); at != 1 {
		t.Errorf("it is at %d", at)
	}
}

// A commit that was acknowledged never goes back, whatever becomes of leaders, their
// processes and their disks.
//
// Rows: B134, B135
func TestB135_PositionsOutliveTheirLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := trio(t, servicetest.Options{})
		id := c.Nodes[0].Create("logs/app")
		at := 0
		for _, stop := range []string{"killed", "clean stop", "power cut"} {
			for range 3 {
				c.Append(id, fmt.Sprint(at))
				at++
				commit(c, id, "indexer", meta.Offset(at))
			}
			lost := c.Leader(id)
			if at%2 == 0 {
				c.Archive(id, fmt.Sprint(at))
				at++
				commit(c, id, "indexer", meta.Offset(at))
			}
			if err := lost.Broker.Checkpoint(lost.Context()); err != nil {
				t.Fatal(err)
			}
			commit(c, id, "mailer", meta.Offset(at))
			disk := stops[stop](lost)
			for _, g := range []string{"indexer", "mailer"} {
				if got := reached(c, id, g); got != at {
					t.Errorf("%s: group %s is at %d, it was at %d", stop, g, got, at)
				}
			}
			lost.Restart(disk)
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
		n := servicetest.Start(t, servicetest.Options{Sleep: hibernateAfter()})
		id := n.Create("logs/app")
		n.Archive(id, "a", "b")
		for at := range 3 {
			commit(alone(n), id, "indexer", meta.Offset(at))
			brokertest.AwaitHibernation(n, 3*time.Hour+30*time.Minute, id)
			if got := reached(alone(n), id, "indexer"); got != at {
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
	r := newRecorder(t)
	var archived atomic.Int64
	archived.Store(-1)
	r.note = func() any { return int(archived.Load()) }
	o := small(r.world())
	o.Defaults.SegmentAge = time.Second
	n := servicetest.Start(t, o)
	id := n.Create("logs/app")
	n.Append(id, "first")
	r.record(true)
	for i := range 3 {
		n.Append(id, fmt.Sprint(i))
		commit(alone(n), id, "indexer", meta.Offset(2*i+2))
		n.Archive(id, fmt.Sprint(i))
		archived.Store(int64(2*i + 2))
		commit(alone(n), id, "indexer", meta.Offset(2*i+3))
	}
	pictures := r.pictures()
	if len(pictures) < 20 {
		t.Fatalf("only %d moments", len(pictures))
	}
	n.Kill()
	n.Restart(nil) // nobody uses the shard from here on
	n.Eventually("the last commit is archived", func() bool {
		d, err := n.Broker.Describe(n.Context(), id)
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
}

// restoredAt loses every disk, and is where a group is with what the bucket has.
func restoredAt(t *testing.T, p *picture, id meta.ShardID) int {
	t.Helper()
	w := p.world()
	w.FS, w.Bucket = vfstest.NewMem(3), copyBucket(t, p.bucket)
	n := servicetest.Start(t, small(w))
	defer n.Kill()
	row, err := n.Catalog.Shard(n.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Broker.Abandon(n.Context(), id, []meta.StorageID{row.Members[0].Storage}, false); err != nil {
		t.Fatalf("crash before %s, all disks lost: %v", p.before, err)
	}
	at, end := reached(alone(n), id, "indexer"), tail(n, id)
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
		c := trio(t, servicetest.Options{})
		id := c.Nodes[0].Create("logs/app")
		commit(c, id, "indexer", 0)
		c.Archive(id, "a", "b")
		time.Sleep(brokertest.Size(time.Hour, 15*time.Minute))
		old := c.Leader(id)
		if _, err := old.Broker.Commit(old.Context(), id, broker.Commit{Group: "indexer", Forget: true}); err != nil {
			t.Fatal(err)
		}
		d, err := old.Broker.Describe(old.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute) // not archived yet, and all copies are at rest
		old.Kill()
		rest := c.Without(old)
		rest.Lead(rest.Nodes[0], id)
		brokertest.Await(t, time.Hour, "the forgotten group to reach the bucket", func() bool {
			return newest(rest.Nodes[0], id).ArchivedEnd > d.Copy.Last
		})
	})
}
