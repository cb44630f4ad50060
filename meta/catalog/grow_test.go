package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// growingCatalog sets up a catalog in which streams can gain shards.
func growingCatalog(t *testing.T, kv kvstore.KV) *catalog.Catalog {
	t.Helper()
	c := setUp(t, kv, catalog.Options{})
	return c
}

func growTo(t *testing.T, c *catalog.Catalog, n string, shards uint32) catalog.StreamRow {
	t.Helper()
	row, err := c.Streams().Grow(t.Context(), catalog.GrowStream{Name: name(n), Shards: shards})
	if err != nil {
		t.Fatalf("growing %s to %d shards: %v", n, shards, err)
	}
	return row
}

// wantShardRows checks a stream's number of shards and their rows, and returns the rows.
func wantShardRows(t *testing.T, c *catalog.Catalog, n string, want uint32) []catalog.ShardRow {
	t.Helper()
	row, err := c.Stream(t.Context(), name(n))
	if err != nil {
		t.Fatal(err)
	}
	rows, err := c.Shards().Of(t.Context(), row)
	if err != nil || row.Shards != want || len(rows) != int(want) {
		t.Fatalf("stream %s has %d shards and %d rows (error %v), want %d", n, row.Shards, len(rows), err, want)
	}
	for i, s := range rows {
		if s.ID != row.Shard(uint32(i)) || s.Lineage.Generation() != clusterRow.Generation {
			t.Fatalf("row %d is of shard %s in lineage %x, want that shard in generation %d", i, s.ID, s.Lineage, clusterRow.Generation)
		}
	}
	return rows
}

// keysWith returns the keys that contain a text.
func keysWith(t *testing.T, kv kvstore.KV, text string) (keys []string) {
	t.Helper()
	p, err := kv.Range(t.Context(), kvstore.RangeRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, item := range p.Items {
		if strings.Contains(item.Key, text) {
			keys = append(keys, item.Key)
		}
	}
	return keys
}

func TestGrowKeepsTheOldShards(t *testing.T) {
	c := growingCatalog(t, memkv.New(memkv.Options{}))
	before := create(t, c, "a")
	served := grant(t, c, before, "b1")
	if row, err := c.Streams().Grow(t.Context(), catalog.GrowStream{Name: before.Name, Shards: 3, DryRun: true}); err != nil || row.Shards != 3 {
		t.Fatalf("dry run = %d shards, %v, want 3", row.Shards, err)
	}
	wantShardRows(t, c, "a", 1)
	after := growTo(t, c, "a", 3)
	if again := growTo(t, c, "a", 3); !reflect.DeepEqual(again, after) || after.Incarnation != before.Incarnation {
		t.Errorf("rows = %+v, then %+v, want one change of incarnation %d", after, again, before.Incarnation)
	}
	if rows := wantShardRows(t, c, "a", 3); rows[0].Revision != served.Revision || rows[2].State != catalog.ShardCreated {
		t.Errorf("rows = %+v, want shard 0 unchanged and the others just created", rows)
	}
}

func TestGrowRefusals(t *testing.T) {
	c := growingCatalog(t, memkv.New(memkv.Options{}))
	for _, want := range []catalog.CreateStream{
		{Name: name("plain"), Shards: 4},
		{Name: name("table"), Config: catalog.StreamConfig{Compact: true}},
		{Name: name("copy"), Filling: true},
	} {
		if _, _, err := c.Streams().Create(t.Context(), want); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		request catalog.GrowStream
		kind    error
		says    string
	}{
		{catalog.GrowStream{Name: name("plain")}, meta.ErrInvalid, "1 to 256"},
		{catalog.GrowStream{Name: name("plain"), Shards: 257}, meta.ErrInvalid, "1 to 256"},
		{catalog.GrowStream{Name: name("plain"), Shards: 3}, meta.ErrInvalid, "cannot be removed"},
		{catalog.GrowStream{Name: name("plain"), Shards: 8, Incarnation: 1}, meta.ErrDeleted, "incarnation 1"},
		{catalog.GrowStream{Name: name("table"), Shards: 2}, meta.ErrInvalid, "compacted"},
		{catalog.GrowStream{Name: name("copy"), Shards: 2}, meta.ErrInvalid, "undelete"},
		{catalog.GrowStream{Name: name("none"), Shards: 2}, meta.ErrNotFound, "does not exist"},
	} {
		for _, row.request.DryRun = range []bool{true, false} {
			if _, err := c.Streams().Grow(t.Context(), row.request); !errors.Is(err, row.kind) || !strings.Contains(err.Error(), row.says) {
				t.Errorf("%+v: error = %v, want %v with %q", row.request, err, row.kind, row.says)
			}
		}
	}
	wantShardRows(t, c, "plain", 4)
	if _, _, err := c.Streams().Create(t.Context(), catalog.CreateStream{Name: name("huge"), Shards: meta.ShardLimit + 1}); !errors.Is(err, meta.ErrInvalid) {
		t.Errorf("creating 257 shards: error = %v, want invalid", err)
	}
}

// The rows of 256 shards with seven members each need more operations than a transaction may have.
func TestDeletingTheLargestStreamLeavesNothingAndSparesItsNeighbours(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		c, ctx := growingCatalog(t, kv), t.Context()
		grant(t, c, create(t, c, "a/b"), "b0")
		grant(t, c, create(t, c, "a0"), "b0")
		// The rows that wait for the journal are removed when it is written.
		remaining := func() []string {
			return slices.DeleteFunc(keysWith(t, kv, "logs/a"), func(key string) bool { return strings.HasPrefix(key, "journal/pending/") })
		}
		neighbours := len(remaining())
		create(t, c, "a")
		growTo(t, c, "a", meta.ShardLimit)
		var members []meta.Member
		for i := range catalog.MaxMembers {
			members = append(members, member(fmt.Sprint("b", i)))
		}
		for _, row := range wantShardRows(t, c, "a", meta.ShardLimit) {
			row, err := c.Shards().Grant(ctx, row, members[0], 1, members)
			switch {
			case err != nil:
			case row.ID.Shard == 100: // This adds a key in expiries/.
				_, err = c.Shards().Hibernate(ctx, row, members[0], 1, catalog.Base{}, 0, 5)
			case row.ID.Shard == 200: // This adds a key in cuts/.
				_, err = c.Shards().Abandon(ctx, row, catalog.Abandonment{Survivor: members[1], Boot: 1})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if d := remove(t, c, "a"); len(d.Shards) != meta.ShardLimit {
			t.Errorf("the delete reports %d shards, want %d", len(d.Shards), meta.ShardLimit)
		}
		if keys := remaining(); len(keys) != neighbours+2 {
			t.Errorf("%d keys remain, want the %d of the neighbours, the tombstone and the purge: %q", len(keys), neighbours, keys[:min(len(keys), 20)])
		}
	})
}

func TestGrowAndDeleteRace(t *testing.T) {
	kv := memkv.New(memkv.Options{})
	c, racing := growingCatalog(t, kv), &between{KV: kv}
	slow := reopen(t, racing, catalog.Options{})

	create(t, c, "a")
	racing.do = func() { growTo(t, c, "a", 4) }
	remove(t, slow, "a")
	if keys := keysWith(t, kv, "shards/"); len(keys) > 0 {
		t.Errorf("keys after a delete that a growth overtook = %q, want none", keys)
	}

	create(t, c, "a")
	racing.do = func() {
		remove(t, c, "a")
		create(t, c, "a")
	}
	if _, err := slow.Streams().Grow(t.Context(), catalog.GrowStream{Name: name("a"), Shards: 4}); !errors.Is(err, meta.ErrDeleted) {
		t.Errorf("a growth that a delete overtook: error = %v, want deleted", err)
	}
	if keys := keysWith(t, kv, "shards/"); len(keys) != 1 {
		t.Errorf("keys = %q, want only that of the new stream's shard", keys)
	}
}

func TestGrowWithALostAnswer(t *testing.T) {
	for _, fault := range []memkv.Fault{memkv.LoseAnswer, memkv.LoseRequest, memkv.LandLate} {
		kv := memkv.New(memkv.Options{})
		c := growingCatalog(t, kv)
		create(t, c, "a")
		kv.Inject(fault)
		growTo(t, c, "a", 4)
		growTo(t, c, "a", 6)
		if n := kv.Land(); n != 0 {
			t.Errorf("fault %v: %d late transactions were applied, want none", fault, n)
		}
		wantShardRows(t, c, "a", 6)
	}
}

func TestFollowGrowthNamesTheStreamUnlessItMissedTheChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kv := memkv.New(memkv.Options{})
		c, calls := growingCatalog(t, kv), make(chan meta.StreamName, 10)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go c.Streams().FollowGrowth(ctx, func(n meta.StreamName) { calls <- n }, func(error) {})
		for i, step := range []struct {
			do   func()
			want []meta.StreamName
		}{
			{func() { create(t, c, "a"); create(t, c, "b") }, nil},
			{func() { growTo(t, c, "a", 2); growTo(t, c, "b", 2) }, []meta.StreamName{name("a"), name("b")}},
			{func() { kv.DropWatches() }, nil},
			{func() { kv.DropWatches(); synctest.Wait(); growTo(t, c, "a", 3) }, []meta.StreamName{{}}},
			{func() { remove(t, c, "a") }, nil},
		} {
			step.do()
			time.Sleep(2 * time.Second)
			var got []meta.StreamName
			for len(calls) > 0 {
				got = append(got, <-calls)
			}
			if !slices.Equal(got, step.want) {
				t.Errorf("calls in step %d = %v, want %v", i, got, step.want)
			}
		}
	})
}

func TestImportingTheGoldenLargeStream(t *testing.T) {
	want := catalog.StreamRow{Name: name("a"), Incarnation: 7, Shards: meta.ShardLimit, Created: 7, Request: "r"}
	row, err := catalog.DecodeStream(golden.File(t, 2, "large_stream.json", catalog.EncodeStream(want)))
	if err != nil || !reflect.DeepEqual(row, want) {
		t.Fatalf("golden row = %+v, %v, want %+v", row, err, want)
	}
	e := catalog.Export{Streams: []catalog.StreamRow{row}}
	for n := range row.Shards {
		s := catalog.Asleep(row.Shard(n), meta.NewLineage(clusterRow.Generation, 0), 1, catalog.Base{})
		s.NextExpiry = 5
		e.Shards = append(e.Shards, s)
	}
	if e, err = catalog.DecodeExport(e.Encode()); err != nil {
		t.Fatal(err)
	}
	kv := releasedStore(t)
	if err := reopen(t, kv, catalog.Options{}).Restore().Import(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	c := reopen(t, kv, catalog.Options{})
	wantShardRows(t, c, "a", meta.ShardLimit)
}
