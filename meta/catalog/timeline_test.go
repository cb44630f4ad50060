package catalog_test

import (
	"reflect"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/memkv"
)

func TestAnAbandonIsJournaledAndExported(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, kv := t.Context(), memkv.New(memkv.Options{})
	c := setUp(t, kv, catalog.Options{})
	first := meta.BranchLineage(clusterRow.Generation, clusterRow.ID)
	var got, want []catalog.ShardTimeline
	for _, name := range []string{"a", "untouched", "z"} {
		stream, _, err := c.Streams().Create(ctx, catalog.CreateStream{Name: meta.StreamName{Namespace: "logs", Name: name}})
		must(err)
		row := grant(t, c, stream, "n1")
		if row.Lineage != first {
			t.Errorf("first lineage = %x, want %x", row.Lineage, first)
		}
		if name == "untouched" {
			continue
		}
		row, err = c.Shards().Abandon(ctx, row, catalog.Abandonment{Survivor: row.Leader, Boot: 1, Shared: 5, Kept: 7, Base: catalog.Base{Through: 2, Lineage: first, Mark: 3, Next: 1}})
		must(err)
		if pending, err := c.Timelines().Pending(ctx, row); err != nil || !pending {
			t.Errorf("pending = %t, %v; want true", pending, err)
		}
		forks := []meta.Fork{{Lineage: first, Next: 5, Mark: 3, Kept: 7}}
		want = append(want, catalog.ShardTimeline{Shard: row.ID, Timeline: meta.Timeline{Lineage: first + 1, Forks: forks}})
	}
	for s, err := range c.Streams().Each(ctx, 0) {
		must(err)
		got = append(got, s.Timelines...)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("timelines = %v, want %v", got, want)
	}
}
