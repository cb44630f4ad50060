package restore_test

import (
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestSnapshotHasTheLineageOfAnEmptyShardLedElsewhere(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id, n := emptyShardAndFollower(t, c)
		snap, err := n.Store.Snapshots().Load(t.Context(), takeSnapshot(t, n))
		if err != nil {
			t.Fatal(err)
		}
		part, err := n.Store.Snapshots().PartAt(t.Context(), snap, catalog.Place(id.Stream))
		if err != nil {
			t.Fatal(err)
		}
		e, err := catalog.DecodeExport(part)
		if err != nil || len(e.Shards) != 1 {
			t.Fatalf("shards of the snapshot = %+v, %v, want one", e.Shards, err)
		}
		if row, want := e.Shards[0], meta.NewLineage(1, 0); row.Lineage != want || !row.Base.IsZero() {
			t.Errorf("shard in the snapshot = %+v, want lineage %d and no base", row, want)
		}
	})
}

// emptyShardAndFollower creates a shard that has a leader but no record, and returns a node that does not lead it.
func emptyShardAndFollower(t *testing.T, c *nodetest.Cluster) (meta.ShardID, *nodetest.Node) {
	t.Helper()
	id := c.Nodes[0].Create("empty")
	lead := func(b *broker.Broker) error { return b.Snapshots().Capture(t.Context(), []meta.ShardID{id})[0].Err }
	if err := c.Nodes.Do(c.Context(), lead); err != nil {
		t.Fatal(err)
	}
	return id, c.Leader(id).Others()[0]
}
