package restore_test

import (
	"fmt"
	"io/fs"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// Three brokers of release b829839a wrote each bucket in testdata/level-2/no-lineage-GENERATION. The
// cluster of generation 2 was itself restored. The stream t/topic has six shards, and a reader
// followed it before the only snapshot was taken. Shard 0 has these records, and the others have none.
const beforeSnapshot, afterSnapshot = "before the snapshot", "after the snapshot"

// withoutLineage runs a test on a copy of each of those buckets.
func withoutLineage(t *testing.T, test func(t *testing.T, b bucket.Bucket, generation uint32)) {
	for _, generation := range []uint32{1, 2} {
		t.Run(fmt.Sprint("generation ", generation), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, files := mem.New("test"), os.DirFS(fmt.Sprint("testdata/level-2/no-lineage-", generation))
				err := fs.WalkDir(files, ".", func(key string, entry fs.DirEntry, err error) error {
					if err != nil || entry.IsDir() {
						return err
					}
					data, err := fs.ReadFile(files, key)
					put(t, b, key, data)
					return err
				})
				if keys := brokertest.ObjectsHolding(t, b, `"lineage":0,`); err != nil || len(keys) != 1 {
					t.Fatalf("objects with a row without a lineage = %q, %v, want one", keys, err)
				}
				time.Sleep(time.Until(time.Date(2026, 12, 28, 0, 0, 0, 0, time.UTC))) // the day after they were written
				test(t, b, generation)
			})
		})
	}
}

// wantTopic checks the records of shard 0, and that each other shard is empty, is in a lineage of
// the given generation, and takes a record. It returns shard 0.
func wantTopic(t *testing.T, n *nodetest.Node, generation uint32, records ...string) meta.ShardID {
	t.Helper()
	stream, err := n.Catalog.Stream(t.Context(), meta.StreamName{Namespace: "t", Name: "topic"})
	if err != nil {
		t.Fatal(err)
	}
	rows, err := n.Catalog.Shards().Of(t.Context(), stream)
	if err != nil || len(rows) != 6 {
		t.Fatalf("the stream has %d shards, %v, want 6", len(rows), err)
	}
	wantRecords(t, n, rows[0].ID, 0, records...)
	for _, row := range rows[1:] {
		if row.Lineage.Generation() != generation {
			t.Errorf("lineage of %s = %x, want generation %d", row.ID, row.Lineage, generation)
		}
		wantRecords(t, n, row.ID, 0, archiveEach(n, row.ID, "new")...)
	}
	return rows[0].ID
}

func TestSnapshotWithoutLineagesRestores(t *testing.T) {
	withoutLineage(t, func(t *testing.T, b bucket.Bucket, generation uint32) {
		wantSound(t, b)
		o := options(t, b)
		o.Snapshot = fmt.Sprint(generation, "-1")
		n, _ := restored(t, o)
		wantTopic(t, n, generation+1, beforeSnapshot)
	})
}

func TestSnapshotWithoutLineagesKeepsOnlyItsRecords(t *testing.T) {
	withoutLineage(t, func(t *testing.T, b bucket.Bucket, generation uint32) {
		n, _ := restored(t, options(t, b))
		id := wantTopic(t, n, generation+1, beforeSnapshot, afterSnapshot)
		rows, err := n.Catalog.Snapshots().List(t.Context())
		if err != nil || len(rows) != 1 || rows[0].State != catalog.SnapshotKept {
			t.Fatalf("snapshots = %+v, %v, want one that is kept", rows, err)
		}
		if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantCollected := func(record string) {
			t.Helper()
			time.Sleep(time.Minute)
			compact(t, n)
			if keys := brokertest.ObjectsHolding(t, b, record); len(keys) > 0 {
				t.Errorf("objects that hold %q = %q, want none", record, keys)
			}
		}
		n.Delete(id)
		wantCollected(afterSnapshot)
		if _, err := undelete(t, n, rows[0].ID, id.Stream); err != nil {
			t.Fatal(err)
		}
		n.Delete(wantTopic(t, n, generation+1, beforeSnapshot))
		if err := n.Broker.Snapshots().Drop(t.Context(), rows[0]); err != nil {
			t.Fatal(err)
		}
		wantCollected(beforeSnapshot)
	})
}
