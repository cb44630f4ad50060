package catalog_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

func TestSnapshotsAreNumberedAndTakenOneByOne(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		ctx := t.Context()
		c := setUp(t, kv, catalog.Options{})
		first, err := c.Snapshots().Begin(ctx, "b1", 7, false)
		if err != nil || first.ID.String() != "3-1" || first.State != catalog.SnapshotTaking {
			t.Fatalf("%+v, %v", first, err)
		}
		if _, err := c.Snapshots().Begin(ctx, "b2", 8, true); !errors.Is(err, meta.ErrConflict) {
			t.Errorf("two at a time: %v", err)
		}
		kept := first
		kept.State, kept.Streams = catalog.SnapshotKept, 9
		for range 2 { // as after a lost answer
			if err := c.Snapshots().Write(ctx, first, &kept); err != nil {
				t.Fatal(err)
			}
		}
		other := first
		other.State = catalog.SnapshotGone
		if err := c.Snapshots().Write(ctx, first, &other); !errors.Is(err, meta.ErrConflict) {
			t.Errorf("over another's change: %v", err)
		}
		if second, err := c.Snapshots().Begin(ctx, "b2", 8, true); err != nil || second.ID.Number != 2 {
			t.Errorf("%+v, %v", second, err)
		}
		rows, err := c.Snapshots().List(ctx)
		if err != nil || len(rows) != 2 || rows[0].Streams != 9 {
			t.Fatalf("%+v, %v", rows, err)
		}
		for range 2 {
			if err := c.Snapshots().Write(ctx, rows[0], nil); err != nil {
				t.Fatal(err)
			}
		}
		if rows, err = c.Snapshots().List(ctx); err != nil || len(rows) != 1 {
			t.Errorf("%+v, %v", rows, err)
		}
	})
}

// Names that begin others stand elsewhere in the order of shards than in that of streams.
func TestEachStreamAsOfARevision(t *testing.T) {
	onBoth(t, func(t *testing.T, kv compactor) {
		ctx := t.Context()
		c := setUp(t, kv, catalog.Options{})
		want := map[meta.StreamName]uint32{}
		add := func(n string, shards uint32) {
			if _, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: name(n), Shards: shards}); err != nil {
				t.Fatal(err)
			}
			want[name(n)] = shards
		}
		for i, n := range []string{"a", "a-", "a-b", "a.b", "a/b", "ab", "a0", "z"} {
			add(n, uint32(i%3+1))
		}
		for i := range 1100 { // more than a page between "m" and its shard
			add(fmt.Sprintf("m-%04d", i), 1)
		}
		add("m", 2)
		at, err := c.Revision(ctx)
		if err != nil {
			t.Fatal(err)
		}
		add("later", 1)
		delete(want, name("later"))
		remove(t, c, "z")

		var export catalog.Export
		got, last := map[meta.StreamName]uint32{}, ""
		for s, err := range c.Streams().Each(ctx, at) {
			if err != nil {
				t.Fatal(err)
			}
			if p := catalog.Place(s.Stream.Name); p <= last {
				t.Errorf("%s stands after %s", p, last)
			} else {
				last = p
			}
			for n, row := range s.Shards {
				if row.ID != s.Stream.Shard(uint32(n)) {
					t.Errorf("%s has %+v", s.Stream.Name, row)
				}
			}
			got[s.Stream.Name] = uint32(len(s.Shards))
			export.Streams, export.Shards = append(export.Streams, s.Stream), append(export.Shards, s.Shards...)
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Error(d)
		}
		b := export.Encode()
		for n, shards := range want {
			if s, ok, err := catalog.FindInExport(b, n); err != nil || !ok || s.Stream.Name != n || len(s.Shards) != int(shards) {
				t.Errorf("%s is found as %+v, %t, %v", n, s, ok, err)
			}
		}
		if _, ok, err := catalog.FindInExport(b, name("a-b0")); ok || err != nil {
			t.Errorf("found what is not there (%v)", err)
		}
		rows, err := catalog.ShardsInExport(b)
		if again := (catalog.Export{Streams: export.Streams, Shards: rows}); err != nil || string(again.Encode()) != string(b) {
			t.Errorf("ShardsInExport = %d rows, %v, want the %d that were encoded", len(rows), err, len(export.Shards))
		}
		b[len(b)/2] ^= 1
		if _, err := catalog.ShardsInExport(b); err == nil {
			t.Error("ShardsInExport accepts an export with a flipped bit")
		}
	})
}
