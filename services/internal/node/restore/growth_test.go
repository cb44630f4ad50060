package restore_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// grow adds shards to the stream of a shard.
func grow(t *testing.T, n *nodetest.Node, id meta.ShardID, shards uint32) catalog.StreamRow {
	t.Helper()
	row, err := n.Catalog.Streams().Grow(t.Context(), catalog.GrowStream{Name: id.Stream, Shards: shards})
	if err != nil {
		t.Fatal(err)
	}
	return row
}

func wantShards(t *testing.T, n *nodetest.Node, name meta.StreamName, want uint32) {
	t.Helper()
	row, err := n.Catalog.Stream(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	if rows, err := n.Catalog.Shards().Of(t.Context(), row); err != nil || row.Shards != want || len(rows) != int(want) {
		t.Fatalf("stream %s has %d shards and %d rows (error %v), want %d", name, row.Shards, len(rows), err, want)
	}
}

// inPacksAndSegments runs a test with values that go into packs, and with values that get segments.
func inPacksAndSegments(t *testing.T, test func(t *testing.T, value func(string) string)) {
	for name, value := range map[string]func(string) string{"packs": func(s string) string { return s }, "segments": large} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, value) }) })
	}
}

// collectGarbage lets the node delete whatever it takes for garbage.
func collectGarbage(t *testing.T, n *nodetest.Node) {
	t.Helper()
	time.Sleep(time.Minute)
	if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
		t.Fatal(err)
	}
	compact(t, n)
}

// The manifest of shard 0, and the snapshot if there is one, say that the stream has one shard.
func TestRestoreFindsTheShardsThatAStreamGained(t *testing.T) {
	for _, snapshot := range []string{"none", "of the empty stream", "with records"} {
		t.Run("snapshot "+snapshot, func(t *testing.T) {
			inPacksAndSegments(t, func(t *testing.T, value func(string) string) {
				n := start(t, nodetest.Options{})
				id := n.Create("logs/app")
				if snapshot == "of the empty stream" {
					takeSnapshot(t, n)
				}
				n.Archive(id, value("old"))
				if snapshot == "with records" {
					takeSnapshot(t, n)
				}
				n.Archive(grow(t, n, id, 3).Shard(1), value("middle"))
				row := grow(t, n, id, meta.ShardLimit)
				n.Archive(row.Shard(200), value("new"))
				for range 2 {
					collectGarbage(t, n)
					n.Kill()
					n, _ = restored(t, fromBucketOf(t, n))
					wantShards(t, n, id.Stream, meta.ShardLimit)
					wantRecords(t, n, id, 0, value("old"))
					wantRecords(t, n, row.Shard(1), 0, value("middle"))
					wantRecords(t, n, row.Shard(200), 0, value("new"))
					wantRecords(t, n, row.Shard(255), 0)
				}
			})
		})
	}
}

func TestRestoreLearnsOfAGrowthFromAnOldShard(t *testing.T) {
	inPacksAndSegments(t, func(t *testing.T, value func(string) string) {
		n := start(t, nodetest.Options{})
		id := n.Create("logs/app")
		n.Archive(id, value("before"))
		takeSnapshot(t, n)
		grow(t, n, id, 4)
		synctest.Wait()
		// A client's append looks the stream up, and that gives its shards the new row.
		if _, err := n.Broker.Streams().Get(t.Context(), id.Stream, 0); err != nil {
			t.Fatal(err)
		}
		n.Archive(id, value("after"))
		n.Kill()
		n, _ = restored(t, fromBucketOf(t, n))
		wantShards(t, n, id.Stream, 4)
	})
}

// The objects of the removed shards stay in the bucket. They belong neither to a later restore nor
// to shards that get the same numbers.
func TestRestoreToASnapshotUndoesAGrowth(t *testing.T) {
	inPacksAndSegments(t, func(t *testing.T, value func(string) string) {
		n := start(t, nodetest.Options{})
		id := n.Create("logs/app")
		n.Archive(id, value("kept"))
		o := fromBucketOf(t, n)
		o.Snapshot = takeSnapshot(t, n).String()
		row := grow(t, n, id, 3)
		for shard := range row.Shards {
			archiveEach(n, row.Shard(shard), value("undone 1"), value("undone 2"))
		}
		n.Kill()
		n, _ = restored(t, o)
		wantShards(t, n, id.Stream, 1)

		takeSnapshot(t, n)
		n.Kill()
		n, _ = restored(t, fromBucketOf(t, n))
		wantShards(t, n, id.Stream, 1)

		grow(t, n, id, 3)
		wantRecords(t, n, row.Shard(1), 0)
		n.Archive(row.Shard(1), value("again"))
		collectGarbage(t, n)
		n.Kill()
		n, _ = restored(t, fromBucketOf(t, n))
		wantShards(t, n, id.Stream, 3)
		wantRecords(t, n, id, 0, value("kept"))
		wantRecords(t, n, row.Shard(1), 0, value("again"))
		wantRecords(t, n, row.Shard(2), 0)
	})
}

// Without a snapshot of the restored cluster, only a cut says that the old slices do not count.
func TestRemovedShardsStayRemovedInABucketWithPacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, nodetest.Options{})
		id := n.Create("logs/app")
		n.Archive(id, "kept")
		o := fromBucketOf(t, n)
		o.Snapshot = takeSnapshot(t, n).String()
		row := grow(t, n, id, 3)
		n.Archive(row.Shard(1), "undone")
		n.Archive(row.Shard(2), large("undone"))
		n.Kill()
		restoredNode, _ := restored(t, o)
		collectGarbage(t, restoredNode)
		restoredNode.Kill()
		n, _ = restored(t, fromBucketOf(t, n))
		wantShards(t, n, id.Stream, 1)
	})
}

func TestUndeleteAndPurgeOfAGrownStream(t *testing.T) {
	inPacksAndSegments(t, func(t *testing.T, value func(string) string) {
		n := start(t, nodetest.Options{})
		id := n.Create("logs/app")
		n.Archive(id, value("secret 0"))
		row := grow(t, n, id, 100)
		n.Archive(row.Shard(99), value("secret 99"))
		from := takeSnapshot(t, n)
		grow(t, n, id, 101)
		n.Archive(row.Shard(100), value("secret 100"))

		id, err := undelete(t, n, from, id.Stream)
		if err != nil {
			t.Fatal(err)
		}
		wantShards(t, n, id.Stream, 100)
		for _, id.Shard = range []uint32{0, 99} {
			wantRecords(t, n, id, 0, value(fmt.Sprint("secret ", id.Shard)))
		}

		n.Delete(id)
		if err := n.Broker.PurgeWhole(t.Context(), id.Stream); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		compact(t, n)
		if keys := brokertest.ObjectsHolding(t, n.Cluster().Bucket, "secret "); len(keys) > 0 {
			t.Errorf("objects with records of the purged stream = %q, want none", keys)
		}
	})
}
