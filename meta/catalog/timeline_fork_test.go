package catalog_test

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/meta/memkv"
)

// A shard is restored, hibernates and is abandoned twice. Its timeline follows each step, and leaves
// with the stream.
func TestATimelineFollowsItsShard(t *testing.T) {
	ctx, kv := t.Context(), memkv.New(memkv.Options{})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := catalog.Initialize(ctx, kv, catalog.Cluster{ID: meta.ClusterID{1}, Level: catalog.Level, Generation: 2})
	must(err)
	c, err := catalog.Open(ctx, kv, catalog.Options{})
	must(err)
	want := func(step string, row catalog.ShardRow, want ...meta.Fork) {
		t.Helper()
		timeline, err := c.Timelines().Get(ctx, row)
		must(err)
		sameCut := func(a, b meta.Fork) bool { return a.Lineage == b.Lineage && a.Next == b.Next }
		if !slices.EqualFunc(timeline.Forks, want, sameCut) {
			t.Errorf("forks after %s = %v, want %v", step, timeline.Forks, want)
		}
	}
	lost, restored := meta.NewLineage(1, 1), meta.NewLineage(2, 0)
	stream := catalog.StreamRow{Name: meta.StreamName{Namespace: "logs", Name: "app"}, Incarnation: 7, Shards: 1}
	must(c.Restore().Import(ctx, catalog.Export{
		Namespaces: []catalog.NamespaceRow{{Name: "logs"}}, Streams: []catalog.StreamRow{stream},
		Shards: []catalog.ShardRow{catalog.Asleep(stream.Shard(0), restored, 3, catalog.Base{Through: 20, Lineage: lost, Mark: 21, Next: 100})},
	}))
	row, err := c.Shard(ctx, stream.Shard(0))
	must(err)
	want("the restore", row, meta.Fork{Lineage: lost, Next: 100})

	self := meta.Member{Broker: "a", Storage: meta.StorageID{1}}
	row, err = c.Shards().Grant(ctx, row, self, 1, []meta.Member{self})
	must(err)
	row, err = c.Shards().Hibernate(ctx, row, self, 1, catalog.Base{Through: 40, Lineage: restored, Mark: 39, Next: 150}, 40, 0)
	must(err)
	want("hibernation", row, meta.Fork{Lineage: lost, Next: 100})

	row, err = c.Shards().Grant(ctx, row, self, 1, []meta.Member{self})
	must(err)
	row, err = c.Shards().Abandon(ctx, row, catalog.Abandonment{Survivor: self, Boot: 1, Shared: 180})
	must(err)
	row, err = c.Shards().Abandon(ctx, row, catalog.Abandonment{Survivor: self, Boot: 1, Shared: 160})
	must(err)
	want("two abandons", row, meta.Fork{Lineage: lost, Next: 100}, meta.Fork{Lineage: restored, Next: 160}, meta.Fork{Lineage: restored + 1, Next: 160})

	// A release that does not record cuts changes only the row. Its base is all the proof there is.
	unrecorded, err := catalog.Abandoned(row, catalog.Abandonment{Survivor: self, Boot: 1})
	must(err)
	want("an abandon by an earlier release", unrecorded, meta.Fork{Lineage: restored, Next: 150})

	_, err = c.Streams().Delete(ctx, stream.Name, 0)
	must(err)
	if page, err := kv.Range(ctx, kvstore.RangeRequest{Prefix: "cuts/"}); err != nil || len(page.Items) > 0 {
		t.Errorf("keys after the delete = %v, %v; want none", page.Items, err)
	}
}
