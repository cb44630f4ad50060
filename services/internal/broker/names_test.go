package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// zeroes makes every object id the same, so that two creations of a name differ in
// their incarnation alone.
type zeroes struct{}

func (zeroes) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// recreated runs a stream's whole life, deletes it, creates it again and says what
// of the old one shows in the new one.
func recreated(t *testing.T, o nodetest.Options, stop func(*nodetest.Node)) error {
	c := nodetest.Start(t, o)
	n := c.Nodes[0]
	old := n.Create("logs/app")
	p := producer(5)
	first := p.next("old 0", "old 1", "old 2")
	mustSend(t, n, old, first)
	if _, err := n.Broker.Fence(c.Context(), old, "mine", false); err != nil {
		t.Fatal(err)
	}
	n.Archive(old, "old 3")
	want(t, n.Read(old, 0), "old 0", "old 1", "old 2", "old 3") // from the bucket: every cache is warm
	mustSend(t, n, old, p.next("old 4"))
	if _, err := n.Broker.Trim(c.Context(), old, 1); err != nil {
		t.Fatal(err)
	}
	n.Delete(old)
	id := n.Create("logs/app")
	stop(n)

	if values := n.Read(id, 0); len(values) > 0 {
		return fmt.Errorf("the new stream begins with %q", values)
	}
	ends, err := n.Broker.CheckTail(c.Context(), id)
	if err != nil || ends.Start != 0 || ends.Tail != 0 {
		return fmt.Errorf("the new stream has ends %+v, %w", ends, err)
	}
	// The old producer's first batch again: it is new here, and no token is asked for.
	r, err := send(n, id, first)
	if err != nil || r.Duplicate || r.First != 0 {
		return fmt.Errorf("the producer's first batch: %+v, %w", r, err)
	}
	n.Archive(id, "new 3")
	if got := fmt.Sprint(n.Read(id, 0)); got != "[old 0 old 1 old 2 new 3]" {
		return fmt.Errorf("the new stream reads %s", got)
	}
	if _, err := n.TryRead(c.Context(), old, 0); !errors.Is(err, meta.ErrDeleted) {
		return fmt.Errorf("the old stream: %w", err)
	}
	return nil
}

// Rows: N1, B33
func TestN1_RecreatedStreamIsEmpty(t *testing.T) {
	if err := recreated(t, nodetest.Options{}, func(*nodetest.Node) {}); err != nil {
		t.Fatal(err)
	}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			if err := recreated(t, nodetest.Options{}, func(n *nodetest.Node) {
				stop(n)
				n.Start()
			}); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Rows: N1, N13, B38
func TestN1_TwinCacheByName(t *testing.T) {
	with := func(twin bool) error {
		return recreated(t, nodetest.Options{
			Flags: []string{segmentsOnly},
			Tune: nodetest.TuneStore(func(o *tiering.Options) {
				o.Rand, o.Twins.CacheByName = zeroes{}, twin
			}),
		}, func(*nodetest.Node) {})
	}
	if err := with(false); err != nil {
		t.Fatal(err)
	}
	caught(t, with(true))
}

// Rows: N3, N9
func TestN3_NeverALowerIncarnationNorADeletedOne(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	c := nodetest.Start(t, nodetest.Options{KV: kv, Tune: brokertest.Mutated(broker.Twins{TrustRewound: true})})
	n := c.Nodes[0]
	lower := n.Create("logs/app")
	older := kv.Backup()
	n.Delete(lower)
	if _, err := n.Broker.Lead(c.Context(), lower); !errors.Is(err, meta.ErrDeleted) {
		t.Fatalf("a deleted incarnation is opened: %v", err)
	}
	higher := n.Create("logs/app")
	n.Append(higher, "kept")
	// An older catalog offers the lower one to a broker that holds the higher one.
	kv.Rewind(older)
	if _, err := n.Catalog.Shard(c.Context(), lower); err != nil {
		t.Fatalf("the older catalog does not offer it: %v", err)
	}
	if _, err := send(n, lower, nodetest.Batch(batch.NoProducer(), "x")); err == nil {
		t.Fatal("the lower incarnation was taken")
	}
	d := c.Keys("streams/")
	if len(d) != 0 {
		t.Fatalf("objects %v", d)
	}
}

// Rows: N4, B111
func TestN4_WhatTheCatalogOmitsStaysAndIsReported(t *testing.T) {
	kv, j := memkv.New(memkv.Options{}), &journal{}
	logged := func(_ *nodetest.Node, o *node.Options) { o.Logger = j.Logger() }
	c := nodetest.Start(t, nodetest.Options{KV: kv, Tune: logged})
	n := c.Nodes[0]
	n.Create("logs/other")
	id := n.Create("logs/app")
	n.Append(id, "kept")
	all, err := kv.Range(c.Context(), kvstore.RangeRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var omit, putBack kvstore.Transaction
	for _, row := range all.Items {
		if strings.Contains(row.Key, "logs/app") && !strings.HasPrefix(row.Key, "journal/") {
			omit.Then = append(omit.Then, kvstore.Op{Key: row.Key, Delete: true})
			putBack.Then = append(putBack.Then, kvstore.Op{Key: row.Key, Value: row.Value})
		}
	}

	if _, err := kv.Commit(c.Context(), omit); err != nil {
		t.Fatal(err)
	}
	c.Eventually("a report while it runs", func() bool { return j.Has("does not know this shard") })
	n.Kill()
	j = &journal{}
	n.Start()
	if !j.Has("does not know this shard") {
		t.Fatal("the start did not report it")
	}
	if _, err := n.TryRead(c.Context(), id, 0); !errors.Is(err, meta.ErrNotFound) || errors.Is(err, meta.ErrDeleted) {
		t.Fatalf("read of a stream that the catalog does not know: %v", err)
	}
	if err := n.Stop(); err != nil {
		t.Fatal(err)
	}
	n.Start() // the checkpoint at the stop has it still
	if _, err := kv.Commit(c.Context(), putBack); err != nil {
		t.Fatal(err)
	}
	want(t, n.Read(id, 0), "kept")
}

func TestN4_NamesInsideEachOther(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly}})
	n := c.Nodes[0]
	a := n.Create("logs/a")
	n.Archive(a, "a")
	inner := n.Create("logs/a/" + meta.Hex(a.Incarnation))
	deeper := n.Create("logs/a/b")
	for _, id := range []meta.ShardID{inner, deeper} {
		n.Archive(id, id.Stream.Name)
		n.Append(id, "tail")
	}
	n.Delete(a)
	c.Eventually("the purge", func() bool {
		left, err := catalogtest.OpenPurges(c.Context(), n.Catalog)
		return err == nil && len(left) == 0
	})
	stops["killed"](n)
	n.Start()
	for _, id := range []meta.ShardID{inner, deeper} {
		want(t, n.Read(id, 0), id.Stream.Name, "tail")
	}
	for _, key := range append(c.Keys("streams/"), c.Keys("manifests/")...) {
		if strings.Contains(key, "/"+a.Key()+"/") {
			t.Errorf("%s is left", key)
		}
	}
}

// Rows: N5, B34
func TestN5_DeleteInterruptedAnywhereIsFinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecorder(t)
		o := small().WithFlags("--shared-below=4KiB")
		large := strings.Repeat("old 1", 1000) // It gets a segment, and the other records get slices.
		n := r.start(o)
		old := n.Create("logs/app")
		n.Archive(old, "old 0")
		n.Archive(old, large)
		n.Append(old, "old 2")
		r.record(true)
		n.Delete(old)
		n.Cluster().Eventually("the purge", func() bool {
			left, err := catalogtest.OpenPurges(n.Cluster().Context(), n.Catalog)
			return err == nil && len(left) == 0
		})
		pictures := r.pictures()
		if len(pictures) < 6 {
			t.Fatalf("only %d moments", len(pictures))
		}
		n.Kill()
		for _, p := range pictures {
			n := p.start(t, o)
			if _, err := n.Catalog.Stream(n.Cluster().Context(), old.Stream); err == nil { // the delete had not begun
				want(t, n.Read(old, 0), "old 0", large, "old 2")
				n.Delete(old)
			}
			id := n.Create("logs/app")
			n.Archive(id, "new 0")
			n.Append(id, "new 1")
			n.Cluster().Eventually("the purge after a crash before "+p.before, func() bool {
				left, err := catalogtest.OpenPurges(n.Cluster().Context(), n.Catalog)
				return err == nil && len(left) == 0
			})
			for _, key := range append(n.Cluster().Keys("streams/"), n.Cluster().Keys("manifests/")...) {
				if strings.Contains(key, old.Key()) {
					t.Errorf("crash before %s: %s is left", p.before, key)
				}
			}
			stops["clean stop"](n)
			n.Start()
			want(t, n.Read(id, 0), "new 0", "new 1")
			if _, err := n.TryRead(n.Cluster().Context(), old, 0); !errors.Is(err, meta.ErrDeleted) {
				t.Errorf("crash before %s: the old stream: %v", p.before, err)
			}
			n.Kill()
		}
	})
}

func TestN7_FiveDeletesSleptThrough(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{})
	n := c.Nodes[0]
	n.Append(n.Create("logs/app"), "old")
	n.Kill()
	cat, name := openCatalog(c), meta.StreamName{Namespace: "logs", Name: "app"}
	for range 5 {
		_, err := cat.Streams().Delete(c.Context(), name, 0)
		c.Must(err)
		_, _, err = cat.Streams().Create(c.Context(), catalog.CreateStream{Name: name, Shards: 1})
		c.Must(err)
	}
	n.Start()
	row, err := n.Catalog.Stream(c.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	id := meta.ShardID{Stream: row.Name, Incarnation: row.Incarnation}
	want(t, n.Read(id, 0))
	n.Append(id, "new")
	want(t, n.Read(id, 0), "new")
	if held := n.Broker.Held(row.Name); len(held) != 1 {
		t.Fatalf("holds %v", held)
	}
	stones, _, err := n.Catalog.Tombstones().List(c.Context(), "logs", "", "", 10)
	if err != nil || len(stones) != 1 {
		t.Fatalf("tombstones %v, %v: want one row for the name", stones, err)
	}
}

// Rows: N8, B39, B168
func TestN8_HolderSeesADeleteItWasNotAskedFor(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{})
	n := c.Nodes[0]
	id := n.Create("logs/app")
	n.Append(id, "old")
	r, err := n.Broker.Reads().Open(c.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	ended := make(chan error, 1)
	go func() { ended <- r.Wait(context.Background(), 1) }()
	// Somebody else deletes it and creates it again: only the watch can tell.
	if _, err := n.Catalog.Streams().Delete(c.Context(), id.Stream, 0); err != nil {
		t.Fatal(err)
	}
	again := n.Create("logs/app")
	select {
	case err := <-ended:
		isErr(t, err, meta.ErrDeleted)
	case <-time.After(nodetest.Patience):
		t.Fatal("a waiting reader was not told")
	}
	_, err = r.Read(c.Context(), 0, 1<<20)
	isErr(t, err, meta.ErrDeleted)
	n.Append(again, "new")
	row, err := n.Catalog.Shard(c.Context(), again)
	if err != nil || row.Epoch != 1 {
		t.Fatalf("row %+v, %v: want the first epoch of the new stream", row, err)
	}
	want(t, n.Read(again, 0), "new")
}

// Rows: N13, B45
func TestN13_DeleteWhileAnUploadIsBetweenItsParts(t *testing.T) {
	for _, folder := range []string{"streams/", "manifests/"} {
		t.Run(folder, func(t *testing.T) {
			c := nodetest.Start(t, nodetest.Options{Flags: []string{segmentsOnly}})
			n := c.Nodes[0]
			old := n.Create("logs/app")
			hold := n.Faults.Hold(fault.Fault{Op: fault.Put, Key: folder})
			t.Cleanup(hold.Release)
			answered := make(chan error, 1)
			err := n.Broker.Append(c.Context(), old, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "old"), Level: replica.Archive},
				func(_ broker.Result, err error) { answered <- err })
			if err != nil {
				t.Fatal(err)
			}
			<-hold.Arrived()
			n.Delete(old)
			isErr(t, <-answered, meta.ErrDeleted)
			id := n.Create("logs/app")
			n.Append(id, "new")
			hold.Release()
			n.Archive(id, "new too")
			c.Eventually("the purge", func() bool {
				left, err := catalogtest.OpenPurges(c.Context(), n.Catalog)
				return err == nil && len(left) == 0
			})
			for _, key := range append(c.Keys("streams/"), c.Keys("manifests/")...) {
				if strings.Contains(key, old.Key()) {
					t.Errorf("%s is left", key)
				}
			}
			stops["killed"](n)
			n.Start()
			want(t, n.Read(id, 0), "new", "new too")
		})
	}
}

// Rows: B36, B37, N1
func TestB37_AppendsInFlightWhenTheStreamIsDeleted(t *testing.T) {
	c := nodetest.Start(t, nodetest.Options{})
	n := c.Nodes[0]
	for round := range 5 {
		id := n.Create("logs/app")
		var (
			wg    sync.WaitGroup
			mu    sync.Mutex
			acked []string
		)
		for i := range 50 {
			wg.Go(func() {
				v := fmt.Sprintf("%d-%d", round, i)
				_, err := n.Send(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), v)})
				switch {
				case err == nil:
					mu.Lock()
					acked = append(acked, v)
					mu.Unlock()
				case !errors.Is(err, meta.ErrDeleted):
					t.Errorf("append: %v, want an answer or a deleted stream", err)
				}
			})
		}
		n.Delete(id)
		wg.Wait()
		if _, err := n.TryRead(c.Context(), id, 0); !errors.Is(err, meta.ErrDeleted) {
			t.Fatalf("%d acknowledged; read: %v", len(acked), err)
		}
		if held := n.Broker.Held(id.Stream); len(held) != 0 {
			t.Fatalf("holds %v of a deleted stream", held)
		}
	}
}

// A delete that comes between an append's look at the catalog and its place in the
// broker's maps leaves nothing behind.
//
// Rows: B37, N8
func TestB37_DeleteWhileAShardIsOpened(t *testing.T) {
	var remove atomic.Pointer[func()] // The broker reads the catalog in the background from its start.
	kv := &hookedKV{after: func(key string) {
		if !strings.HasPrefix(key, "shards/") {
			return
		}
		if f := remove.Swap(nil); f != nil { // The delete may read the shard too.
			(*f)()
		}
	}}
	n := nodetest.StartNode(t, nodetest.Options{Tune: intercept(kv, &kv.KV)})
	id := n.Create("logs/app")
	remove.Store(new(func() { n.Delete(id) }))
	_, err := send(n, id, nodetest.Batch(batch.NoProducer(), "x"))
	isErr(t, err, meta.ErrDeleted)
	if held := n.Broker.Held(id.Stream); len(held) != 0 {
		t.Fatalf("holds %v of a deleted stream", held)
	}
}

// Rows: B45
func TestB45_ManyStreamsLeaveOnlyTombstones(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Flags: []string{"--snapshot-every=0"}})
		n := c.Nodes[0]
		for i := range 60 {
			id := n.Create(fmt.Sprintf("logs/s%d", i))
			switch i % 3 {
			case 0:
				n.Append(id, "x")
			case 1:
				n.Archive(id, "x")
			case 2: // while it is uploading
				err := n.Broker.Append(c.Context(), id, broker.Append{Batch: nodetest.Batch(batch.NoProducer(), "x"), Level: replica.Archive}, func(broker.Result, error) {})
				if err != nil {
					t.Fatal(err)
				}
			}
			n.Delete(id)
		}
		c.Eventually("all purges", func() bool {
			left, err := catalogtest.OpenPurges(c.Context(), n.Catalog)
			return err == nil && len(left) == 0
		})
		brokertest.Await(t, 6*time.Hour, "the packs to be deleted", func() bool {
			return !slices.ContainsFunc(c.Keys("packs/"), func(key string) bool { return strings.HasSuffix(key, ".pack") })
		})
		for _, key := range c.Keys("") {
			folder, _, _ := strings.Cut(key, "/")
			if !slices.Contains([]string{"tombstones", "claims", "journal", "owners", "roots", "packs"}, folder) { // The last two have the empty index of the packs.
				t.Errorf("%s is left", key)
			}
		}
		if shards := n.Broker.Shards(); shards != 0 {
			t.Errorf("%d shards are held", shards)
		}
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
		n.Start()
		if shards := n.Broker.Shards(); shards != 0 {
			t.Errorf("%d shards are held after a restart", shards)
		}
	})
}
