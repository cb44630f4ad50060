package restore_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// Rows: T8, N2. Of two incarnations of a name, the later one counts even if nothing says that the earlier one was deleted.
func TestRestoreChoosesTheLaterIncarnationWithoutATombstone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		b := old.Cluster().Bucket
		first := old.Create("logs/app")
		old.Archive(first, large("first"))
		putBack := remove(t, b, keysUnder(t, b, "streams/logs/", "manifests/logs/")...)
		old.Delete(first)
		second := old.Create("logs/app")
		old.Archive(second, large("second"))
		old.Kill()
		putBack()
		remove(t, b, keysUnder(t, b, "tombstones/", "journal/", "snapshots/")...)

		o := options(t, b)
		o.AcceptLoss = true
		n, plan := restored(t, o)
		if plan.Streams != 1 {
			t.Errorf("restored %d streams, want 1", plan.Streams)
		}
		wantRecords(t, n, second, 0, large("second"))
	})
}

// Rows: T8. The segments say all that a damaged manifest did.
func TestRestoreContinuesFromTheSegmentsOfADamagedManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		id := old.Create("logs/app")
		old.Archive(id, large("a"))
		old.Kill()
		b := old.Cluster().Bucket
		key := keysUnder(t, b, "manifests/logs/")[0]
		flip(t, b, key, len(load(t, b, key))/2)

		o := options(t, b)
		if _, err := restore.Run(t.Context(), o); err != nil {
			t.Fatalf("restore: %v", err)
		}
		n := start(t, nodetest.Options{KV: o.KV.(*memkv.Store), Bucket: b})
		wantRecords(t, n, id, 0, large("a"))
	})
}

// Some stores list folder by folder, so that "log/" comes before "log-2/", unlike in the order of bytes.
func TestRestoreFromAStoreThatListsFolderByFolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		var ids []meta.ShardID
		for _, name := range []string{"logs/log", "logs/log-2", "logs/log.3", "logs/logs"} {
			deleted := old.Create(name)
			old.Archive(deleted, large("deleted"))
			old.Delete(deleted)
			id := old.Create(name)
			old.Archive(id, large(id.Stream.Name))
			ids = append(ids, id)
		}
		old.Kill()
		from, byFolder := old.Cluster().Bucket, mem.NewFolderOrdered("folders")
		for _, key := range keysUnder(t, from, "") {
			put(t, byFolder, key, load(t, from, key))
		}

		o := options(t, byFolder) // The last purge may be unfinished, which fsck would report.
		plan, err := restore.Run(t.Context(), o)
		if err != nil {
			t.Fatalf("restore: %v", err)
		}
		n := start(t, nodetest.Options{KV: o.KV.(*memkv.Store), Bucket: byFolder})
		if int(plan.Streams) != len(ids) {
			t.Errorf("restored %d streams, want %d", plan.Streams, len(ids))
		}
		for _, id := range ids {
			wantRecords(t, n, id, 0, large(id.Stream.Name))
		}
	})
}

func TestRestoreEndsIfTheBucketKeepsRefusing(t *testing.T) {
	for name, refusal := range map[string]fault.Fault{
		"a read of a manifest": {Op: fault.Load, Key: "manifests/logs/"},
		"a copy of a segment":  {Op: fault.Put, Key: "streams/logs/"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, _, _ := lostCluster(t)
				source, target := fault.New(b), fault.New(mem.New("copy"))
				refusal.Times, refusal.Before = -1, bucket.ErrDenied
				source.Inject(refusal)
				target.Inject(refusal)
				o := options(t, source)
				o.Copy, o.Bucket = true, target
				if _, err := restore.Run(t.Context(), o); !errors.Is(err, bucket.ErrDenied) {
					t.Errorf("restore: got %v, want the store's refusal", err)
				}
			})
		})
	}
}
