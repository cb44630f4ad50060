package catalog_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// damage changes the store beneath a catalog, and returns the catalog of a process that starts afterwards.
func damage(t *testing.T, kv kvstore.KV, op kvstore.Op) *catalog.Catalog {
	t.Helper()
	if _, err := kv.Commit(t.Context(), kvstore.Transaction{Then: []kvstore.Op{op}}); err != nil {
		t.Fatal(err)
	}
	return reopen(t, kv, catalog.Options{})
}

func TestADamagedPageIsAnErrorAndNoAbsence(t *testing.T) {
	damages := map[string]func(kvstore.KeyValue) kvstore.Op{
		"missing": func(kv kvstore.KeyValue) kvstore.Op { return kvstore.Op{Key: kv.Key, Delete: true} },
		"cut":     func(kv kvstore.KeyValue) kvstore.Op { return kvstore.Op{Key: kv.Key, Value: kv.Value[:2]} },
		"flipped": func(kv kvstore.KeyValue) kvstore.Op {
			kv.Value[len(kv.Value)/2] ^= 1
			return kvstore.Op{Key: kv.Key, Value: kv.Value}
		},
	}
	for kind, change := range damages {
		for position := range 3 {
			t.Run(fmt.Sprint(kind, position), func(t *testing.T) {
				kv := memkv.New(memkv.Options{})
				defer func() { _ = kv.Close() }()
				c, packAll := withPages(t, kv, 300)
				for i := range 30 {
					create(t, c, fmt.Sprint("s", i))
					remove(t, c, fmt.Sprint("s", i))
				}
				packAll()
				pages := storedKeys(t, kv, "pages/tombstones")
				c = damage(t, kv, change(pages[position*(len(pages)-1)/2]))
				_, _, err := c.Tombstones().List(t.Context(), "logs", "", "", 0)
				if !errors.Is(err, meta.ErrCorrupt) || !strings.Contains(err.Error(), `from "tombstones/`) || !strings.Contains(err.Error(), "varve restore") {
					t.Errorf("the listing ended with %v, want the damaged range and the way to recover", err)
				}
				failed := 0
				for i := range 30 {
					stone, err := c.Tombstones().Get(t.Context(), name(fmt.Sprint("s", i)))
					if !errors.Is(err, meta.ErrCorrupt) {
						if stone.Through == 0 {
							t.Errorf("the tombstone of s%d has vanished: %v", i, err)
						}
						continue
					}
					failed++
					if _, _, err := c.Streams().Create(t.Context(), catalog.CreateStream{Name: stone.Stream}); !errors.Is(err, meta.ErrCorrupt) {
						t.Errorf("creating s%d without its tombstone: %v, want ErrCorrupt", i, err)
					}
				}
				if failed == 0 || failed > 15 {
					t.Errorf("%d of 30 tombstones cannot be read, want those of one page", failed)
				}
			})
		}
	}
}

func TestLosingTheKeyThatEnablesPagesHidesNoRow(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	defer func() { _ = kv.Close() }()
	running, packAll := withPages(t, kv, 0)
	create(t, running, "live")
	packAll()
	started := damage(t, kv, kvstore.Op{Key: "pages/enabled", Delete: true})
	for which, c := range map[string]*catalog.Catalog{"running": running, "started": started} {
		if _, err := c.Stream(t.Context(), name("live")); errors.Is(err, meta.ErrNotFound) {
			t.Errorf("%s: %v", which, err)
		}
		key := "streams/logs/live"
		again := kvstore.Transaction{If: []kvstore.Compare{{Kind: kvstore.CompareMod, Key: "streams/logs/other"}}, Then: []kvstore.Op{{Key: key}}}
		if _, err := catalog.RowsOf(c).Commit(t.Context(), again); !errors.Is(err, paged.ErrDamagedPage) {
			t.Errorf("%s: a write ended with %v, want ErrDamagedPage", which, err)
		}
		if err := catalog.NewPager(c, paged.PagerOptions{}).Round(t.Context()); !errors.Is(err, paged.ErrDamagedPage) {
			t.Errorf("%s: the pager ended with %v, want ErrDamagedPage", which, err)
		}
	}
}

func TestPackingGoesOnBehindADamagedPage(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	defer func() { _ = kv.Close() }()
	c, packAll := withPages(t, kv, 600)
	for i := range 30 {
		create(t, c, fmt.Sprint("a", i))
	}
	packAll()
	remove(t, c, "a0")
	c = damage(t, kv, kvstore.Op{Key: storedKeys(t, kv, "pages/streams")[0].Key})
	create(t, c, "z")
	err := catalog.NewPager(c, paged.PagerOptions{Age: -1}).Round(t.Context())
	if loose := storedKeys(t, kv, "streams/"); !errors.Is(err, paged.ErrDamagedPage) || len(loose) != 1 {
		t.Errorf("the pager ended with %v and left %d keys, want ErrDamagedPage and the one marker", err, len(loose))
	}
}

func TestLookupsDoNotNeedOtherPages(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	defer func() { _ = kv.Close() }()
	c, packAll := withPages(t, kv, 600)
	var names []meta.StreamName
	for i := range 60 {
		names = append(names, create(t, c, fmt.Sprintf("s%02d", i)).Name)
		remove(t, c, names[i].Name)
	}
	packAll()
	pages := storedKeys(t, kv, "pages/tombstones")
	c = damage(t, kv, kvstore.Op{Key: pages[len(pages)-1].Key})
	held := names[:20]
	v := c.View("b", catalog.ViewOptions{Held: func() []meta.StreamName { return held }})
	defer v.Close()
	if u, err := v.Next(t.Context()); err != nil || len(u.Deleted) != len(held) {
		t.Errorf("the view has %d tombstones and the error %v, want %d", len(u.Deleted), err, len(held))
	}
	if found, err := c.Tombstones().Find(t.Context(), held); err != nil || len(found) != len(held) {
		t.Errorf("the lookup found %d tombstones and the error %v, want %d", len(found), err, len(held))
	}
}
