package catalog_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/catalogtest"
	"github.com/varve-io/varve/meta/memkv"
)

func packState(t *testing.T, c *catalog.Catalog) catalog.PackState {
	t.Helper()
	s, err := c.Packs().State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// withFirstRoot returns a catalog that names root 1, and a served shard.
func withFirstRoot(t *testing.T) (*catalog.Catalog, catalog.ShardRow) {
	t.Helper()
	c := setUp(t, memkv.New(memkv.Options{}), catalog.Options{})
	if s := packState(t, c); !s.Root.IsZero() {
		t.Fatalf("root of a new catalog = %+v, want none", s.Root)
	}
	if err := c.Packs().InitRoot(t.Context(), clusterRow.Generation, 1); err != nil {
		t.Fatal(err)
	}
	return c, grant(t, c, create(t, c, "app"), "a")
}

func abandonWithCut(t *testing.T, c *catalog.Catalog, row catalog.ShardRow, root catalog.PackRoot) (catalog.ShardRow, error) {
	base := catalog.Base{Through: 8, Lineage: row.Lineage, Mark: 9, Next: 5}
	return c.Shards().Abandon(t.Context(), row, catalog.Abandonment{Survivor: member("a"), Boot: 7, Root: &root, Continues: base})
}

// Rows: S7, S11
func TestARootIsCommittedOnlyOnTheStateThatWasRead(t *testing.T) {
	for what, interfere := range map[string]func(*testing.T, *catalog.Catalog, catalog.ShardRow) error{
		"another root": func(t *testing.T, c *catalog.Catalog, _ catalog.ShardRow) error {
			_, err := c.Packs().CommitRoot(t.Context(), packState(t, c), "other")
			return err
		},
		"a snapshot": func(t *testing.T, c *catalog.Catalog, _ catalog.ShardRow) error {
			_, err := c.Snapshots().Begin(t.Context(), "a", 7, false)
			return err
		},
		"an abandon": func(t *testing.T, c *catalog.Catalog, row catalog.ShardRow) error {
			_, err := abandonWithCut(t, c, row, packState(t, c).Root)
			return err
		},
	} {
		t.Run(what, func(t *testing.T) {
			c, row := withFirstRoot(t)
			stale := packState(t, c)
			if err := interfere(t, c, row); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Packs().CommitRoot(t.Context(), stale, "stale"); !errors.Is(err, meta.ErrConflict) {
				t.Fatalf("commit after %s: error = %v, want a conflict", what, err)
			}
			fresh := packState(t, c)
			root, err := c.Packs().CommitRoot(t.Context(), fresh, "fresh")
			if err != nil || root.Number != fresh.Root.Number+1 {
				t.Fatalf("commit on the fresh state = %+v, %v; want number %d", root, err, fresh.Root.Number+1)
			}
			if err := c.Packs().InitRoot(t.Context(), clusterRow.Generation, 1); err != nil {
				t.Fatal(err)
			}
			if got := packState(t, c).Root; got != root {
				t.Errorf("root after a repeated initialization = %+v, want %+v", got, root)
			}
		})
	}
}

// Rows: S11
func TestAnAbandonAddsItsCutOnlyOnTheRootThatItRead(t *testing.T) {
	c, row := withFirstRoot(t)
	before := packState(t, c)
	root, err := c.Packs().CommitRoot(t.Context(), before, "next")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := abandonWithCut(t, c, row, before.Root); !errors.Is(err, meta.ErrConflict) {
		t.Fatalf("abandon on an old root: error = %v, want a conflict", err)
	}
	if now, err := c.Shard(t.Context(), row.ID); err != nil || now.Lineage != row.Lineage || len(packState(t, c).Cuts) > 0 {
		t.Fatalf("the refused abandon changed the row or added a cut: %+v, %v", now, err)
	}
	next, err := abandonWithCut(t, c, row, root)
	if err != nil {
		t.Fatal(err)
	}
	want := []catalog.PackCut{{Shard: row.ID, Lineage: next.Lineage, Continues: catalog.Base{Through: 8, Lineage: row.Lineage, Mark: 9, Next: 5}}}
	if got := packState(t, c).Cuts; !slices.Equal(got, want) {
		t.Fatalf("cuts = %+v, want %+v", got, want)
	}
	if err := c.Packs().ClearCuts(t.Context(), want); err != nil || len(packState(t, c).Cuts) > 0 {
		t.Errorf("after clearing: error %v, cuts %+v; want none", err, packState(t, c).Cuts)
	}
}

func TestPurgeWholeReachesTheNotesOfFinishedPurges(t *testing.T) {
	ctx, clock := t.Context(), newClock()
	c := setUp(t, memkv.New(memkv.Options{}), catalog.Options{Now: clock.Now})
	letters := meta.InternalStream(meta.DeadLetterPrefix(name("app"), 5) + "g")
	for _, n := range []meta.StreamName{name("app"), name("apple"), letters} {
		if err := c.PackPurges().Note(ctx, catalog.Purge{Stream: n, Incarnation: 5}); err != nil {
			t.Fatal(err)
		}
	}
	before, err := catalogtest.PackPurges(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	clock.add(time.Hour)
	if err := c.Purges().MakeWhole(ctx, name("app")); err != nil {
		t.Fatal(err)
	}
	// Neither a repeated note nor a round that read the old notes may undo that.
	if err := errors.Join(c.PackPurges().Note(ctx, catalog.Purge{Stream: name("app"), Incarnation: 5}), c.PackPurges().End(ctx, before)); err != nil {
		t.Fatal(err)
	}
	notes, err := catalogtest.PackPurges(ctx, c)
	if err != nil || len(notes) != 3 {
		t.Fatalf("notes = %+v, %v; want 3", notes, err)
	}
	for _, p := range notes {
		if want := p.Stream != name("apple"); p.Whole != want || (p.Since == meta.MicrosOf(clock.Now())) != want {
			t.Errorf("note of %s = %+v, want whole and renewed: %v", p.Stream, p, want)
		}
	}
	if err := c.PackPurges().End(ctx, notes); err != nil {
		t.Fatal(err)
	}
	if notes, err = catalogtest.PackPurges(ctx, c); err != nil || len(notes) > 0 {
		t.Errorf("notes after the end = %+v, %v; want none", notes, err)
	}
}
