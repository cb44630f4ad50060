package catalog_test

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

func garbageCatalog(t *testing.T) *catalog.Catalog {
	kv := memkv.New(memkv.Options{})
	if _, err := catalog.Initialize(t.Context(), kv, catalog.Cluster{ID: meta.ClusterID{1}, Level: catalog.Level, Generation: 1}); err != nil {
		t.Fatal(err)
	}
	c, err := catalog.Open(t.Context(), kv, catalog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestHoldingGarbageKeepsARequestForAListing(t *testing.T) {
	c, id := garbageCatalog(t), meta.ShardID{Stream: name("a"), Incarnation: 1}
	held, err := c.Garbage().Hold(t.Context(), id, 7, 0)
	if err != nil || held == 0 {
		t.Fatalf("first hold = %d, %v, want a revision", held, err)
	}
	if err := c.Garbage().Note(t.Context(), []meta.ShardID{id}); err != nil {
		t.Fatal(err)
	}
	if again, err := c.Garbage().Hold(t.Context(), id, 7, held); err != nil || again != 0 {
		t.Fatalf("hold over another note = %d, %v, want 0", again, err)
	}
	if err := c.Garbage().Clear(t.Context(), id, held); err != nil {
		t.Fatal(err)
	}
	if notes, err := c.Garbage().Notes(t.Context()); err != nil || len(notes) != 1 || notes[0].Holder != 0 || notes[0].Shard != id {
		t.Errorf("notes = %+v, %v, want one without a holder", notes, err)
	}
}

// A name that was deleted more often than one transaction holds is purged whole, finished purges included.
func TestPurgeWholeCoversPurgesAndChecks(t *testing.T) {
	c := garbageCatalog(t)
	var deleted []meta.Tombstone
	for i := range kvstore.MaxOps {
		deleted = append(deleted, meta.Tombstone{Stream: name("a"), Through: meta.Incarnation(i + 1)})
	}
	if err := c.Purges().Again(t.Context(), deleted); err != nil {
		t.Fatal(err)
	}
	before, err := catalogtest.OpenPurges(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []error{
		c.Purges().Finish(t.Context(), before[0]),
		c.Purges().MakeWhole(t.Context(), name("a")),
		c.Purges().Finish(t.Context(), before[1]), // It was read before the change, so it stays open.
	} {
		if step != nil {
			t.Fatal(step)
		}
	}
	open, err := catalogtest.OpenPurges(t.Context(), c)
	if err != nil || len(open) != len(deleted)-1 {
		t.Fatalf("%d open purges, %v, want %d", len(open), err, len(deleted)-1)
	}
	checks, err := catalogtest.PurgeChecks(t.Context(), c)
	if err != nil || len(checks) != 1 {
		t.Fatalf("%d checks, %v, want 1", len(checks), err)
	}
	for _, row := range append(open, checks...) {
		if !row.Whole {
			t.Fatalf("incarnation %d is not purged whole", row.Incarnation)
		}
	}
}
