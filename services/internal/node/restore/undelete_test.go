package restore_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func undelete(t *testing.T, n *nodetest.Node, from meta.SnapshotID, name meta.StreamName) (meta.ShardID, error) {
	t.Helper()
	done, err := n.Broker.Snapshots().Undelete(t.Context(), snapshot.Undelete{Snapshot: from, Stream: name, As: name, Replace: true, Request: "undelete"})
	if err == nil && (!done.Done || done.Copied != done.Total) {
		t.Fatalf("undelete = %+v, want it done", done)
	}
	return meta.ShardID{Stream: name, Incarnation: done.Incarnation}, err
}

// Rows: S11, S12
func TestS11_UndeleteOfPackedStreams(t *testing.T) {
	for _, afterRestore := range []bool{false, true} {
		t.Run(fmt.Sprint("after a restore ", afterRestore), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, nodetest.Options{})
				v := writeVariety(t, n)
				from := takeSnapshot(t, n)
				streams := []*meta.ShardID{&v.small, &v.mixed, &v.trimmed}
				for _, id := range streams {
					archiveEach(n, *id, "not in the snapshot", large("nor this"))
					n.Delete(*id)
				}
				time.Sleep(time.Minute)
				compact(t, n)
				if afterRestore {
					n.Kill()
					n, _ = restored(t, fromBucketOf(t, n))
				}
				for _, id := range streams {
					var err error
					if *id, err = undelete(t, n, from, id.Stream); err != nil {
						t.Fatal(err)
					}
				}
				v.check(t, n)
				v.mixedValues = append(v.mixedValues, archiveEach(n, v.mixed, "m6", large("m7"))...)
				rows, err := n.Catalog.Snapshots().List(t.Context())
				if err == nil {
					err = n.Broker.Snapshots().Drop(t.Context(), rows[0])
				}
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
					t.Fatal(err)
				}
				compact(t, n)
				if keys := brokertest.ObjectsHolding(t, n.Cluster().Bucket, "first of small"); len(keys) != 1 || !strings.HasPrefix(keys[0], "streams/") {
					t.Errorf("objects with a record of the copy = %q, want only its segment", keys)
				}
				n.Kill()
				n, _ = restored(t, fromBucketOf(t, n))
				v.check(t, n)
			})
		})
	}
}

// Retention removes whole segments, so the copy's must not span much of it.
func TestUndeleteKeepsRetentionPrecise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, nodetest.Options{})
		id := n.CreateWith("logs/app", catalog.StreamConfig{RetentionAge: 40 * time.Minute})
		archiveEach(n, id, "a", "b")
		time.Sleep(10 * time.Minute)
		archiveEach(n, id, "c", "d")
		id, err := undelete(t, n, takeSnapshot(t, n), id.Stream)
		if segments := n.Cluster().Keys("streams/"); err != nil || len(segments) != 2 {
			t.Fatalf("undelete: segments %q, %v, want two", segments, err)
		}
		wantRecords(t, n, id, 0, "a", "b", "c", "d")
	})
}

// Rows: S10
func TestS10_UndeleteWithAGapReplacesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, nodetest.Options{})
		id := n.Create("logs/app")
		archiveEach(n, id, "oldest", "middle", "newest")
		from := takeSnapshot(t, n)
		n.Kill()
		remove(t, n.Cluster().Bucket, packWith(t, n.Cluster().Bucket, "middle"))
		n.Cluster().Start()
		if _, err := undelete(t, n, from, id.Stream); err == nil {
			t.Error("the undelete succeeded, want an error")
		}
		if got := n.Read(id, 2); !slices.Equal(got, []string{"newest"}) {
			t.Errorf("records of the stream that was to be replaced = %q, want the newest", got)
		}
	})
}

// Rows: S11. A snapshot begins while a round rewrites, and the shard is then trimmed.
func TestS11_SnapshotDuringARewrite(t *testing.T) {
	for _, held := range []string{"/rewritten/", "/index/", "/drafts/", "roots/"} {
		t.Run(held, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, nodetest.Options{})
				id := n.Create("logs/app")
				want := archiveEach(n, id, numbered("kept", 16)...)
				resume := pauseRound(t, n, held)
				from := takeSnapshot(t, n)
				archiveEach(n, id, numbered("later", 16)...)
				trim(t, n, id, 30)
				t.Log("the round ended with", resume())
				compact(t, n)
				n.Kill()
				o := fromBucketOf(t, n)
				o.Snapshot = from.String()
				n, _ = restored(t, o)
				wantRecords(t, n, id, 0, want...)
			})
		})
	}
}

// Rows: S11. A slice with a trim is stored but never confirmed, and a round drops what the confirmed
// mark needs. A snapshot whose flush fails must not name that mark.
func TestS11_SnapshotOfAShardWithAnUnconfirmedSlice(t *testing.T) {
	for _, last := range []string{"a slice", large("a manifest")} {
		t.Run(last[:7], func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, nodetest.Options{})
				id := n.Create("logs/app")
				archiveEach(n, id, "trimmed", "kept", last)
				heal := n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "/uploaded/", Times: -1, After: meta.ErrUnknown})
				n.Append(id, "unconfirmed")
				if _, err := n.Broker.Trim(t.Context(), id, 1); err != nil {
					t.Fatal(err)
				}
				brokertest.Await(t, 10*time.Second, "the slice to be stored", func() bool {
					return len(brokertest.ObjectsHolding(t, n.Cluster().Bucket, "unconfirmed")) > 0
				})
				compact(t, n)
				if keys := brokertest.ObjectsHolding(t, n.Cluster().Bucket, "trimmed"); len(keys) > 0 {
					t.Fatalf("%q still hold the trimmed record, want none", keys)
				}
				row, err := n.Broker.Snapshots().TakeAndWait(t.Context())
				if err != nil || row.State != catalog.SnapshotKept || row.Missing != 1 {
					t.Fatalf("snapshot = %+v, %v, want one that could not flush the shard", row, err)
				}
				heal()
				n.Delete(id) // An incomplete snapshot replaces no stream.
				if id, err = undelete(t, n, row.ID, id.Stream); err != nil {
					t.Fatal(err)
				}
				wantRecords(t, n, id, 1, "kept", last, "unconfirmed")
			})
		})
	}
}

// Tails that a snapshot flushes share their packs.
func TestSnapshotFlushesTailsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, nodetest.Options{})
		for i := range 100 {
			n.Append(n.Create(fmt.Sprint("logs/s", i)), "tail")
		}
		takeSnapshot(t, n)
		if keys := brokertest.ObjectsHolding(t, n.Cluster().Bucket, "tail"); len(keys) == 0 || len(keys) > 3 {
			t.Errorf("objects with the tails = %q, want one to three packs", keys)
		}
	})
}
