package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// withPages returns a catalog whose pages are enabled, and a function that packs all its rows.
func withPages(t *testing.T, kv kvstore.KV, pageBytes int) (c *catalog.Catalog, packAll func()) {
	t.Helper()
	if _, err := catalog.Initialize(t.Context(), kv, latestCluster()); err != nil {
		t.Fatal(err)
	}
	c = setUp(t, kv, catalog.Options{})
	packAll = func() {
		t.Helper()
		packed := true
		pager := catalog.NewPager(c, paged.PagerOptions{PageBytes: pageBytes, Age: -1, Packed: func(int) { packed = true }})
		for packed {
			packed = false
			if err := pager.Round(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	packAll()
	return c, packAll
}

func storedKeys(t *testing.T, kv kvstore.KV, prefix string) (all []kvstore.KeyValue) {
	t.Helper()
	for r := (kvstore.RangeRequest{Prefix: prefix}); ; r.After = all[len(all)-1].Key {
		page, err := kv.Range(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, page.Items...)
		if !page.More {
			return all
		}
	}
}

// largeStream imports a stream with the most shards, each of which has an expiry and a timeline.
func largeStream(t *testing.T, c *catalog.Catalog, n string, incarnation meta.Incarnation) catalog.StreamRow {
	t.Helper()
	row := catalog.StreamRow{Name: name(n), Incarnation: incarnation, Shards: meta.ShardLimit, Created: 1, Request: "r"}
	e := catalog.Export{Streams: []catalog.StreamRow{row}}
	var cuts kvstore.Transaction
	for i := range row.Shards {
		shard := catalog.Asleep(row.Shard(i), meta.NewLineage(1, 0), 1, catalog.Base{})
		shard.NextExpiry = meta.Micros(1 + i)
		e.Shards = append(e.Shards, shard)
		cuts.Then = append(cuts.Then, kvstore.Op{Key: "cuts/" + shard.ID.Key()})
	}
	if err := c.Restore().Import(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	if _, err := catalog.RowsOf(c).Commit(t.Context(), cuts); err != nil {
		t.Fatal(err)
	}
	return row
}

func TestTheLargestStreamFitsItsTransactionsWithPages(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		c, packAll := withPages(t, kv, 0)
		for round, pack := range []func(){func() {}, packAll} {
			largeStream(t, c, "deleted", meta.Incarnation(1+round))
			replaced := largeStream(t, c, "replaced", meta.Incarnation(1+round))
			pack()
			remove(t, c, "deleted")
			want := catalog.CreateStream{Name: replaced.Name, Shards: meta.ShardLimit, Replace: replaced.Incarnation, Filling: true}
			if s, ok := kv.(memStore); ok {
				s.Inject(memkv.LoseAnswer)
			}
			if _, _, err := c.Streams().Create(t.Context(), want); err != nil {
				t.Fatal(err)
			}
			pack()
			remove(t, c, "replaced")
			for _, folder := range []string{"streams/", "shards/", "cuts/", "expiries/"} {
				if left := storedKeys(t, catalog.RowsOf(c), folder); len(left) > 0 {
					t.Errorf("%s still has %d rows, such as %s", folder, len(left), left[0].Key)
				}
			}
			if _, err := catalog.RowsOf(c).Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "tombstones/", Delete: true, Prefix: true}}}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestANamespaceWithOnlyMarkersIsEmpty(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		c, packAll := withPages(t, kv, 200)
		for i := range 40 {
			create(t, c, fmt.Sprint("s", i))
		}
		packAll()
		for i := range 40 {
			if err := c.Namespaces().Delete(t.Context(), "logs"); !errors.Is(err, meta.ErrInvalid) {
				t.Fatalf("deleting a namespace with %d packed streams: %v, want ErrInvalid", 40-i, err)
			}
			remove(t, c, fmt.Sprint("s", i))
		}
		if err := c.Namespaces().Delete(t.Context(), "logs"); err != nil {
			t.Fatal(err)
		}
		packAll()
		if pages := storedKeys(t, kv, "pages/streams"); len(pages) != 1 {
			t.Errorf("an empty folder has %d pages, want 1", len(pages))
		}
	})
}

// beforeCommits runs a function before each transaction.
type beforeCommits struct {
	*memkv.Store
	do func()
}

func (s *beforeCommits) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	s.do()
	return s.Store.Commit(ctx, t)
}

func TestAPrefixGuardIgnoresThePagesOfOtherPrefixes(t *testing.T) {
	kv := &beforeCommits{memkv.New(memkv.Options{}), func() {}}
	defer func() { _ = kv.Close() }()
	c, packAll := withPages(t, kv, 200)
	var others kvstore.Transaction
	for i := range 40 {
		create(t, c, fmt.Sprint("s", i))
		others.Then = append(others.Then, kvstore.Op{Key: fmt.Sprint("streams/other/", i)})
	}
	if _, err := catalog.RowsOf(c).Commit(t.Context(), others); err != nil {
		t.Fatal(err)
	}
	packAll()
	for i := range 40 {
		remove(t, c, fmt.Sprint("s", i))
	}
	kv.do = func() { // The folder's last page is replaced.
		pages := storedKeys(t, kv, "pages/streams")
		last := pages[len(pages)-1]
		_, _ = kv.Store.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: last.Key, Delete: true}, {Key: last.Key + "0", Value: last.Value}}})
	}
	if err := c.Namespaces().Delete(t.Context(), "logs"); err != nil {
		t.Error(err)
	}
}

func TestThePagerPacksOldRowsAndThenRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := memkv.New(memkv.Options{})
		defer func() { _ = kv.Close() }()
		c, _ := withPages(t, kv, 0)
		pager := catalog.NewPager(c, paged.PagerOptions{})
		rounds := func(d time.Duration) {
			for range d / paged.PagerInterval {
				if err := pager.Round(t.Context()); err != nil {
					t.Fatal(err)
				}
				time.Sleep(paged.PagerInterval)
			}
		}
		for i := range 2000 {
			create(t, c, fmt.Sprintf("%08x", uint32(i)*2654435761))
		}
		grant(t, c, create(t, c, "served"), "a")
		rounds(55 * time.Second)
		if loose := len(storedKeys(t, kv, "streams/")); loose != 2001 {
			t.Errorf("%d streams are loose within a minute, want all 2001", loose)
		}
		rounds(15 * time.Second)
		if streams, shards := len(storedKeys(t, kv, "streams/")), len(storedKeys(t, kv, "shards/")); streams != 0 || shards != 1 {
			t.Errorf("%d streams and %d shards are loose after a minute, want only the served shard", streams, shards)
		}
		if keys := len(storedKeys(t, kv, "pages/")); keys > 60 {
			t.Errorf("2001 streams have %d keys, want at most 60", keys)
		}
		before := kv.Revision()
		rounds(10 * time.Minute)
		if kv.Revision() != before {
			t.Errorf("an idle catalog went from revision %d to %d", before, kv.Revision())
		}
	})
}

func TestCreationsAreSlowedWhilePackingIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := memkv.New(memkv.Options{})
		defer func() { _ = kv.Close() }()
		c, packAll := withPages(t, kv, 0)
		slowed := func(prefix string) bool {
			began := time.Now()
			for i := range 300 {
				create(t, c, fmt.Sprint(prefix, i))
			}
			return time.Since(began) > 0
		}
		if _, err := kv.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{{Key: "pages/behind"}}}); err != nil {
			t.Fatal(err)
		}
		if !slowed("a") {
			t.Error("creations were not slowed")
		}
		packAll()
		if slowed("b") {
			t.Error("creations are still slowed after the backlog has gone")
		}
	})
}

func TestAnImportPacksItsRows(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	defer func() { _ = kv.Close() }()
	if _, err := catalog.Initialize(t.Context(), kv, latestCluster()); err != nil {
		t.Fatal(err)
	}
	c := reopen(t, kv, catalog.Options{})
	var e catalog.Export
	for i := range 51_000 {
		e.Tombstones = append(e.Tombstones, meta.Tombstone{Stream: name(fmt.Sprintf("s%06d", i)), Through: 1})
	}
	if err := c.Restore().Import(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	if keys, rows := len(storedKeys(t, kv, "")), len(storedKeys(t, catalog.RowsOf(c), "tombstones/")); keys > 2000 || rows != len(e.Tombstones) {
		t.Errorf("the store has %d keys for %d rows, want at most 2000 for %d", keys, rows, len(e.Tombstones))
	}
}

func TestAStoreWithoutRangeComparisonsGetsNoPages(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	defer func() { _ = kv.Close() }()
	c, packAll := withPages(t, struct{ kvstore.KV }{kv}, 0)
	create(t, c, "a")
	packAll()
	if pages := storedKeys(t, kv, "pages/"); len(pages) > 0 {
		t.Errorf("the store has %d keys of pages, want none", len(pages))
	}
}
