package catalog_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// observedKV counts the rows that ranges return, and lets a test act before a commit.
type observedKV struct {
	kvstore.KV
	rows         int
	beforeCommit func(kvstore.Transaction)
}

func newObservedKV(t testing.TB) *observedKV {
	store := memkv.New(memkv.Options{})
	t.Cleanup(func() { _ = store.Close() })
	return &observedKV{KV: store}
}

func (kv *observedKV) Range(ctx context.Context, r kvstore.RangeRequest) (kvstore.Page, error) {
	page, err := kv.KV.Range(ctx, r)
	kv.rows += len(page.Items)
	return page, err
}

func (kv *observedKV) Commit(ctx context.Context, t kvstore.Transaction) (kvstore.Result, error) {
	if kv.beforeCommit != nil {
		kv.beforeCommit(t)
	}
	return kv.KV.Commit(ctx, t)
}

func folderEntries(t *testing.T, c *catalog.Catalog, prefix, after string) (names []string) {
	t.Helper()
	folder := c.Streams().Folder("logs", prefix)
	for entry, err := range folder.Entries(t.Context(), []catalog.NameRange{{Namespace: "logs", Prefix: prefix}}, after) {
		if err != nil {
			t.Fatal(err)
		}
		if entry.IsFolder() != (entry.Stream.Name != name(entry.Name)) {
			t.Errorf("entry %s has the stream %s, want one for a stream and none for a folder", entry.Name, entry.Stream.Name)
		}
		names = append(names, entry.Name)
	}
	return names
}

// slowFolder returns the entries under a prefix by looking at every stream.
func slowFolder(t *testing.T, c *catalog.Catalog, prefix string) (names []string) {
	rows, _, err := c.Streams().List(t.Context(), "logs", prefix, "", 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows {
		names = append(names, prefix+strings.SplitAfter(row.Name.Name[len(prefix):], "/")[0])
	}
	return slices.Compact(names)
}

func TestAFolderMatchesAScanOfAllStreams(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		c := setUp(t, kv, catalog.Options{})
		random, parts := rand.New(rand.NewPCG(1, 2)), []string{"a", "a-b", "a0", "az", "b", "z"}
		streams := map[string]bool{}
		for len(streams) < 200 {
			path := parts[random.IntN(len(parts))]
			for range random.IntN(4) {
				path += "/" + parts[random.IntN(len(parts))]
			}
			if !streams[path] {
				streams[path] = true
				create(t, c, path)
			}
		}
		for _, prefix := range []string{"", "a", "a/", "a/a", "a-b/", "z/z/", "b/a/a0/", "c", "a//"} {
			want := slowFolder(t, c, prefix)
			for i, after := range append([]string{""}, want...) {
				if got := folderEntries(t, c, prefix, after); !slices.Equal(got, want[i:]) {
					t.Errorf("entries of %q after %q = %q, want %q", prefix, after, got, want[i:])
				}
			}
		}
	})
}

func TestAFolderDoesNotReadTheContentOfOthers(t *testing.T) {
	kv := newObservedKV(t)
	c := setUp(t, kv, catalog.Options{})
	for i := range 1500 {
		create(t, c, fmt.Sprintf("f%d/%d", i%3, i))
	}
	create(t, c, "last")
	kv.rows = 0
	if got, want := folderEntries(t, c, "", ""), []string{"f0/", "f1/", "f2/", "last"}; !slices.Equal(got, want) {
		t.Errorf("entries = %q, want %q", got, want)
	}
	if kv.rows > 50 {
		t.Errorf("listing 4 entries read %d rows, want at most 50", kv.rows)
	}
}
