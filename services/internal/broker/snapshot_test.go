package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Rows: T4, N1, C3. What a snapshot has stays readable through it, whatever is trimmed or
// deleted; and goes with it.
func TestT4_ASnapshotKeepsWhatItHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace, hibernateAfter}})
		n := c.Nodes[0]
		n.Create("logs/empty")
		asleep := n.Create("logs/asleep")
		n.Append(asleep, "z")
		brokertest.AwaitHibernation(n, 4*time.Hour, asleep)
		open, gone := n.Create("logs/open"), n.Create("logs/gone")
		p := batch.Producer{ID: 5}
		if _, err := n.Send(t.Context(), open, broker.Append{Batch: nodetest.Batch(p, "a", "b")}); err != nil {
			t.Fatal(err)
		}
		n.Append(gone, "x", "y")
		s := take(t, n)
		if s.Streams != 4 || s.Shards != 4 || s.Missing != 0 {
			t.Errorf("%+v", s)
		}
		before := c.Keys("streams/")

		n.Append(open, "c")
		if _, err := n.Broker.Trim(t.Context(), open, 3); err != nil {
			t.Fatal(err)
		}
		n.Archive(open, "d")
		n.Delete(gone)
		n.Delete(asleep)
		time.Sleep(5 * time.Minute)
		if now := c.Keys("streams/"); !all(now, before) {
			t.Fatalf("%q, of what it keeps %q", now, before)
		}

		// A copy under another name goes on where the original was, producers included.
		again, err := undelete(t, n, s, "logs/open", "logs/again", false)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := n.Send(t.Context(), again, broker.Append{Batch: nodetest.Batch(p, "a", "b")}); err != nil || !r.Duplicate {
			t.Errorf("the producer's retry: %+v, %v", r, err)
		}
		n.Append(again, "C")
		if got := n.Read(again, 0); !slices.Equal(got, []string{"a", "b", "C"}) {
			t.Errorf("%q", got)
		}
		if _, err := undelete(t, n, s, "logs/open", "logs/open", false); !errors.Is(err, meta.ErrExists) {
			t.Errorf("over a living stream: %v", err)
		}
		if back, err := undelete(t, n, s, "logs/open", "logs/open", true); err != nil || back.Incarnation <= open.Incarnation || !slices.Equal(n.Read(back, 0), []string{"a", "b"}) {
			t.Errorf("in the place of a living one: %v, %v", back, err)
		}
		back, err := undelete(t, n, s, "logs/gone", "logs/gone", false)
		if err != nil || !slices.Equal(n.Read(back, 0), []string{"x", "y"}) {
			t.Errorf("a deleted one: %v", err)
		}
		if _, err := undelete(t, n, s, "logs/never", "logs/never", false); !errors.Is(err, meta.ErrNotFound) {
			t.Errorf("one that was not there: %v", err)
		}

		if err := n.Broker.Snapshots().Drop(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		for _, id := range []meta.ShardID{open, gone, asleep} {
			if left := c.Keys("streams/" + id.Key()); len(left) > 0 {
				t.Errorf("left: %q", left)
			}
		}
		if rows, err := n.Catalog.Snapshots().List(t.Context()); err != nil || len(rows) != 0 || len(c.Keys("snapshots/")) != 0 {
			t.Errorf("%+v, %v", rows, err)
		}
		if got := n.Read(again, 0); !slices.Equal(got, []string{"a", "b", "C"}) {
			t.Errorf("the copy needs the snapshot: %q", got)
		}
	})
}

func all(list, some []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(list, s) })
}

// Rows: T4. Somebody's right to be forgotten goes before any snapshot.
func TestT4_APurgeByNameTakesWhatSnapshotsKeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace}})
		n := c.Nodes[0]
		id, other := n.Create("logs/a"), n.Create("logs/a/b")
		n.Append(id, "x")
		n.Append(other, "y")
		s := take(t, n)
		n.Delete(id)
		n.Delete(other)
		time.Sleep(2 * time.Minute)
		if len(c.Keys("streams/"+id.Key())) == 0 {
			t.Fatal("the snapshot kept nothing")
		}
		if err := n.Broker.PurgeWhole(t.Context(), id.Stream); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		if left := c.Keys("streams/"); len(left) == 0 || !all(c.Keys("streams/"+other.Key()), left) {
			t.Errorf("left: %q", left)
		}
		if _, err := undelete(t, n, s, "logs/a", "logs/a", false); err == nil {
			t.Error("it is back")
		}
	})
}

// Rows: T4, B179. Deletes and trims race with a snapshot; its taker is killed now and then,
// and the bucket fails: each snapshot that is listed can be read in full.
func TestT4_SnapshotsAmongAllElse(t *testing.T) {
	for seed := range nodetest.Sized(12, 3) {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.Start(t, nodetest.Options{Brokers: 3, Flags: []string{"--sweep-interval=7s", "--hibernate-after=1m", shortGrace}})
			n := c.Nodes[0]
			var ids []meta.ShardID
			for i := range 6 {
				ids = append(ids, n.Create(fmt.Sprint("logs/", i)))
				c.Nodes.Append(ids[i], fmt.Sprint("first of ", i))
			}
			time.Sleep(time.Duration(seed) * 10 * time.Second)
			row, err := n.Broker.Snapshots().Take(t.Context(), false)
			if err != nil {
				t.Fatal(err)
			}
			switch seed % 4 {
			case 1:
				time.Sleep(time.Duration(seed) * 10 * time.Millisecond)
				n.Kill()
			case 2:
				c.Nodes[1].Faults.Inject(fault.Fault{Op: fault.Put, Times: 3, Before: bucket.ErrUnavailable})
			}
			up := c.Nodes.Without()
			if n.Broker == nil {
				up = c.Nodes.Without(n)
			}
			for i, id := range ids {
				if i%2 == 0 {
					if err := up.Do(t.Context(), func(b *broker.Broker) error {
						_, _, err := b.Delete(t.Context(), id.Stream, id.Incarnation)
						return err
					}); err != nil {
						t.Fatal(err)
					}
				}
			}
			time.Sleep(2 * time.Minute)
			rows, err := up[0].Catalog.Snapshots().List(t.Context())
			if err != nil || len(rows) > 1 || len(rows) == 0 && seed%4 != 1 {
				t.Fatalf("seed %d: %+v, %v", seed, rows, err)
			}
			if len(rows) == 0 {
				if left := c.Keys("snapshots/"); len(left) > 0 {
					t.Errorf("seed %d: left %q", seed, left)
				}
				return
			}
			if rows[0].ID != row.ID || rows[0].State != catalog.SnapshotKept {
				t.Fatalf("seed %d: %+v", seed, rows)
			}
			readable(t, up[0], row.ID)
		})
	}
}

// readable reads all that a snapshot has.
func readable(t *testing.T, n *nodetest.Node, id meta.SnapshotID) {
	t.Helper()
	snap, err := n.Store.Snapshots().Load(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	for i := range snap.Parts {
		b, err := n.Store.Snapshots().Part(t.Context(), snap, i)
		if err != nil {
			t.Fatal(err)
		}
		e, err := catalog.DecodeExport(b)
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range e.Shards {
			if row.Base.IsZero() {
				t.Errorf("%+v has nothing", row)
				continue
			}
			m, err := n.Store.LoadManifest(t.Context(), row.ID, tiering.ManifestID{Lineage: row.Base.Lineage, Mark: row.Base.Mark})
			if err != nil {
				t.Fatal(err)
			}
			r := n.Store.NewReader(m, nil)
			p, err := r.Read(t.Context(), 0, 1<<20)
			if r.Close(); err != nil || p.Next != row.Base.Next || !strings.Contains(string(p.Entries[0].Payload), "first of") {
				t.Errorf("%s ends at %d, its snapshot at %d, %v", row.ID, p.Next, row.Base.Next, err)
			}
		}
	}
}

// Rows: T4, B179. A stream is captured, then deleted, before there is a snapshot that names it.
func TestT4_NothingGoesWhileASnapshotIsTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace, "--sweep-interval=1s"}})
		id := n.Create("logs/app")
		n.Append(id, "first of all")
		hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "snapshot.json", Times: 1})
		row, err := n.Broker.Snapshots().Take(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		<-hold.Arrived()
		n.Delete(id)
		time.Sleep(10 * time.Second)
		hold.Release()
		time.Sleep(time.Minute)
		readable(t, n, row.ID)
	})
}

// awayKV is a catalog that is away for whoever changes a snapshot's row.
type awayKV struct {
	kvstore.KV
	away, lose atomic.Bool // lose: first one change lands, and its answer is lost
}

func (k *awayKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if !k.away.Load() || !strings.HasPrefix(t.Then[0].Key, "snapshots/") {
		return k.KV.Commit(ctx, t)
	}
	if k.lose.Swap(false) {
		_, _ = k.KV.Commit(ctx, t)
		return kvstore.Result{}, meta.Errorf(meta.ErrUnknown, "no answer")
	}
	return kvstore.Result{}, meta.Errorf(meta.ErrUnavailable, "no quorum")
}

// Rows: T4, B179. The catalog is away as a snapshot ends. Whether that is kept or not, its row
// tells, and nothing is held up by it.
func TestT4_TheCatalogIsAwayAtASnapshotsEnd(t *testing.T) {
	for _, lands := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			kv := &awayKV{}
			c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly, shortGrace}, Tune: intercept(kv, &kv.KV)})
			n := c.Nodes[0]
			id, gone := n.Create("logs/app"), n.Create("logs/gone")
			n.Append(id, "first of all")
			n.Archive(gone, "x")
			n.Delete(gone)
			hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: "snapshot.json", Times: 1})
			row, err := n.Broker.Snapshots().Take(t.Context(), false)
			if err != nil {
				t.Fatal(err)
			}
			<-hold.Arrived()
			kv.lose.Store(lands)
			kv.away.Store(true)
			hold.Release()
			time.Sleep(time.Minute)
			kv.away.Store(false)
			time.Sleep(5 * time.Minute)
			rows, err := n.Catalog.Snapshots().List(t.Context())
			if err != nil || len(rows) > 0 != lands {
				t.Fatalf("%+v, %v", rows, err)
			}
			if lands {
				readable(t, n, row.ID)
			} else if left := c.Keys("snapshots/"); len(left) > 0 {
				t.Errorf("left %q", left)
			}
			if left := c.Keys("streams/" + gone.Key()); len(left) > 0 {
				t.Errorf("removals are held up: %q", left)
			}
			take(t, n)
		})
	}
}

// Rows: T4, B179. A shard without a quorum is kept as the bucket has it, not as it once slept.
func TestT4_ASnapshotWithoutAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{
			Brokers: 3,
			Flags:   []string{"--sweep-interval=10s", hibernateAfter},
		})
		n := c.Nodes[0]
		id := n.Create("logs/app")
		c.Nodes.Append(id, "first of all")
		brokertest.AwaitHibernation(n, 4*time.Hour, id)
		slept, err := n.Catalog.Shard(t.Context(), id)
		if err != nil || slept.State != catalog.ShardHibernating {
			t.Fatalf("%+v, %v", slept, err)
		}
		for range 4 {
			c.Nodes.Archive(id, "more")
			time.Sleep(20 * time.Second)
		}
		leader := c.Leader(id)
		n = c.Nodes.Without(leader)[0]
		for _, lost := range c.Nodes.Without(n) {
			lost.Kill()
		}
		time.Sleep(time.Minute)
		row, err := n.Broker.Snapshots().Take(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		snap, err := n.Store.Snapshots().Load(t.Context(), row.ID)
		if err != nil || len(snap.Missing) != 1 {
			t.Fatalf("%+v, %v", snap, err)
		}
		readable(t, n, row.ID)
	})
}

// Rows: T4. A deleted snapshot is gone soon, though a part of it is damaged, many sleeping
// shards had something that only it kept, and one of them has more objects than are looked
// at at once.
func TestT4_ADeletedSnapshotIsGoneSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{
			Flags: []string{segmentsOnly, hibernateAfter},
			Tune:  nodetest.TuneStore(func(o *tiering.Options) { o.Grace = time.Minute }),
		})
		n := c.Nodes[0]
		var ids []meta.ShardID
		for i := range 10 {
			ids = append(ids, n.Create(fmt.Sprint("logs/", i)))
			n.Archive(ids[i], "first of all")
		}
		whole, damaged := take(t, n), take(t, n)
		for _, id := range ids {
			if _, err := n.Broker.Trim(t.Context(), id, 1); err != nil {
				t.Fatal(err)
			}
			n.Archive(id, "more")
		}
		brokertest.AwaitHibernation(n, 4*time.Hour, ids...)
		for i := range 10_001 {
			if _, err := c.Bucket.Put(t.Context(), fmt.Sprintf("streams/%s/0-%d", ids[0].Key(), i), bucket.Bytes(nil), bucket.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		for _, key := range c.Keys("snapshots/" + damaged.ID.Key()) {
			if strings.HasSuffix(key, ".part") {
				if _, err := c.Bucket.Put(t.Context(), key, bucket.Bytes([]byte("rot")), bucket.PutOptions{}); err != nil {
					t.Fatal(err)
				}
			}
		}
		for _, s := range []catalog.SnapshotRow{damaged, whole} {
			if err := n.Broker.Snapshots().Drop(t.Context(), s); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Minute)
		if rows, err := n.Catalog.Snapshots().List(t.Context()); err != nil || len(rows) > 0 {
			t.Errorf("%+v, %v", rows, err)
		}
		for _, id := range ids[1:] {
			if left := c.Keys("streams/" + id.Key()); len(left) != 1 {
				t.Errorf("%q", left)
			}
		}
	})
}

// Settings may be more than one part holds.
func TestSnapshotOfManyNamespaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := nodetest.StartNode(t, nodetest.Options{})
		const many = 300
		for i := range many {
			if _, err := n.Catalog.Namespaces().Create(t.Context(), fmt.Sprint("tenant-", i), catalog.NamespaceConfig{}, strings.Repeat("x", 30_000)); err != nil {
				t.Fatal(err)
			}
		}
		snap, err := n.Store.Snapshots().Load(t.Context(), take(t, n).ID)
		if err != nil {
			t.Fatal(err)
		}
		found := 0
		for i := range snap.Parts {
			b, err := n.Store.Snapshots().Part(t.Context(), snap, i)
			if err != nil {
				t.Fatal(err)
			}
			e, err := catalog.DecodeExport(b)
			if err != nil {
				t.Fatal(err)
			}
			found += len(e.Namespaces)
		}
		if found != many {
			t.Errorf("%d namespaces in %d parts", found, len(snap.Parts))
		}
	})
}
