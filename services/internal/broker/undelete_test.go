package broker_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Rows: T4, B179, B180. A living stream is not deleted for a copy that can't be made, and a
// snapshot that something is copied out of is not deleted by itself.
func TestT4_ACopyThatCantBeMade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly}})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Archive(id, "old")
		first, err := n.Broker.Snapshots().Take(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		brokertest.AwaitSnapshots(n, time.Minute, 1)
		kept := c.Keys("manifests/" + id.Key())
		if again, err := undelete(t, n, first, "logs/app", "logs/again", false); err != nil || !slices.Equal(n.Read(again, 0), []string{"old"}) {
			t.Fatal(err)
		}
		rows, err := n.Catalog.Snapshots().List(t.Context())
		if err != nil || len(rows) != 1 || rows[0].Scheduled {
			t.Fatalf("the schedule may delete what is copied: %+v, %v", rows, err)
		}

		n.Archive(id, "new")
		if err := c.Bucket.Delete(t.Context(), kept); err != nil {
			t.Fatal(err)
		}
		if _, err := undelete(t, n, first, "logs/app", "logs/app", true); err == nil {
			t.Error("a copy of what is gone")
		}
		if err := n.Broker.Snapshots().Drop(t.Context(), rows[0]); err != nil {
			t.Fatal(err)
		}
		if _, err := undelete(t, n, first, "logs/again", "logs/again", true); !errors.Is(err, meta.ErrNotFound) {
			t.Errorf("out of a snapshot that is being deleted: %v", err)
		}
		if got := n.Read(id, 0); !slices.Equal(got, []string{"old", "new"}) {
			t.Errorf("%q", got)
		}
	})
}

// Rows: T4, B180. A copy is interrupted where all of it lies in the bucket and the catalog
// does not know; and it goes on.
func TestT4_ACopyIsTakenUpAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		n.Archive(id, "a", "b")
		s := take(t, n)
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "manifests/logs/copy", After: errors.New("it ends here")})
		if _, err := undelete(t, n, s, "logs/app", "logs/copy", false); err == nil || len(c.Keys("manifests/logs/copy/")) == 0 {
			t.Fatalf("it was not interrupted behind its manifest: %v", err)
		}
		copied, err := undelete(t, n, s, "logs/app", "logs/copy", false)
		if err != nil || !slices.Equal(n.Read(copied, 0), []string{"a", "b"}) {
			t.Errorf("%v, %v", copied, err)
		}
	})
}

// Rows: T4. Whatever interrupts a copy, the bucket has all shards of a stream or none: a
// restore from it would take the others for empty.
func TestT4_ACopyIsWholeOrNotThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{})
		n := c.Nodes[0]
		n.Create("logs/other")
		name := meta.StreamName{Namespace: "logs", Name: "app"}
		row, _, err := n.Catalog.Streams().Create(t.Context(), catalog.CreateStream{Name: name, Shards: 2})
		if err != nil {
			t.Fatal(err)
		}
		n.Archive(row.Shard(0), "a")
		n.Archive(row.Shard(1), "b")
		s := take(t, n)
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/logs/copy", Skip: 1, Before: errors.New("it ends here")})
		if _, err := undelete(t, n, s, "logs/app", "logs/copy", false); err == nil || len(c.Keys("streams/logs/copy/")) != 1 || len(c.Keys("manifests/logs/copy/")) > 0 {
			t.Fatalf("it was not interrupted between two shards: %q, %v", c.Keys("manifests/logs/copy/"), err)
		}
		copied, err := undelete(t, n, s, "logs/app", "logs/copy", false)
		other := copied
		other.Shard = 1
		if err != nil || !slices.Equal(n.Read(copied, 0), []string{"a"}) || !slices.Equal(n.Read(other, 0), []string{"b"}) {
			t.Errorf("%v, %v", copied, err)
		}
	})
}

// Rows: T4, N1. A stream that is being filled by one broker is deleted through another, and
// purged, before all of the copy is there: nothing stays.
func TestT4_ACopyIsDeletedUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Brokers: 2})
		a, b := c.Nodes[0], c.Nodes[1]
		id := a.Create("logs/app")
		c.Nodes.Archive(id, "first of all")
		c.Nodes.Archive(id, "more")
		s := take(t, a)
		hold := b.Faults.Hold(fault.Fault{Op: fault.Put, Key: "streams/logs/copy", Times: 1})
		as := meta.StreamName{Namespace: "logs", Name: "copy"}
		go func() {
			_, _ = b.Broker.Snapshots().Undelete(t.Context(), snapshot.Undelete{Snapshot: s.ID, Stream: id.Stream, As: as, Request: "x"})
		}()
		<-hold.Arrived()
		if _, _, err := a.Broker.Delete(t.Context(), as, 0); err != nil {
			t.Fatal(err)
		}
		c.Eventually("the purge", func() bool {
			left, err := catalogtest.OpenPurges(t.Context(), a.Catalog)
			return err == nil && len(left) == 0
		})
		hold.Release()
		time.Sleep(time.Minute)
		if left := slices.Concat(c.Keys("streams/logs/copy/"), c.Keys("manifests/logs/copy/")); len(left) > 0 {
			t.Errorf("left: %q", left)
		}
	})
}
