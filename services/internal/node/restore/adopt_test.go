package restore_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

// acceptAdoption starts a node on a bucket without a claim, and configures the code from the error.
func acceptAdoption(t *testing.T, n *nodetest.Node) {
	t.Helper()
	err := n.TryStart()
	if err == nil {
		t.Fatal("the node started on a bucket without a claim")
	}
	code := regexp.MustCompile(`--adopt-bucket (\w+)`).FindStringSubmatch(err.Error())
	if code == nil {
		t.Fatalf("start = %v, want an error with a code", err)
	}
	n.Flags = append(n.Flags, "--adopt-bucket="+code[1])
}

func repairTo(t *testing.T, n *nodetest.Node, id meta.ShardID, start meta.Offset) {
	t.Helper()
	if got, err := n.Broker.Archiver().Repair(n.Cluster().Context(), id, true); err != nil || got.Start != start || len(got.Gaps) > 0 {
		t.Fatalf("repair of %s = %+v, %v, want start offset %d and no gap", id.Stream, got, err, start)
	}
}

func TestAnEmptiedBucketIsAdoptedRepairedAndRestored(t *testing.T) {
	for _, state := range []string{"waiting packs", "indexed packs", "hibernating", "restored", "with a snapshot"} {
		t.Run(state, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, hibernating())
				ids := []meta.ShardID{n.Create("logs/one"), n.Create("logs/two"), n.Create("logs/deleted")}
				for range 2 {
					archiveTogether(t, n, ids, func(meta.ShardID) string { return "lost" })
				}
				if state != "waiting packs" {
					compact(t, n)
				}
				switch state {
				case "hibernating":
					brokertest.AwaitHibernation(n, 30*time.Minute, ids...)
				case "restored":
					n.Kill()
					n, _ = restored(t, fromBucketOf(t, n))
				case "with a snapshot":
					takeSnapshot(t, n)
				}
				time.Sleep(time.Minute)
				n.Kill()
				remove(t, n.Cluster().Bucket, n.Cluster().Keys("")...)
				acceptAdoption(t, n)
				n.Cluster().Start()

				snapshots, err := n.Catalog.Snapshots().List(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				for _, row := range snapshots {
					if err := n.Broker.Snapshots().Drop(t.Context(), row); err != nil {
						t.Fatal(err)
					}
				}
				for _, id := range ids {
					repairTo(t, n, id, 2)
				}
				archiveTogether(t, n, ids, func(id meta.ShardID) string { return "new in " + id.Stream.Name })
				n.Delete(ids[2])
				time.Sleep(time.Minute)
				compact(t, n)
				if waiting, err := n.Store.PackIndex().WaitingPacks(t.Context()); err != nil || waiting > 0 {
					t.Errorf("packs that are not indexed = %d, %v, want none", waiting, err)
				}
				if problems := problem.Texts(n.Broker.Compactor().Problems()); len(problems) > 0 {
					t.Errorf("problems of the compactor = %q, want none", problems)
				}
				if keys := brokertest.ObjectsHolding(t, n.Cluster().Bucket, "new in deleted"); len(keys) > 0 {
					t.Errorf("%q still hold the deleted stream", keys)
				}
				n.Kill()
				n, _ = restored(t, fromBucketOf(t, n))
				wantRecords(t, n, ids[0], 2, "new in one")
				wantRecords(t, n, ids[1], 2, "new in two")
				wantNoStream(t, n, ids[2].Stream)
			})
		})
	}
}

// The records of packs that are still in the bucket, or are put back, survive an adoption.
func TestAdoptionKeepsThePacksThatAreLeft(t *testing.T) {
	for _, c := range []struct {
		name    string
		lost    []string // besides the claims
		putBack bool
	}{
		{name: "only the claims are lost"},
		{name: "only the uploads are left", lost: []string{pack.RootFolder, pack.Prefix(1, pack.Draft), pack.Prefix(1, pack.Part)}},
		{name: "all is put back", lost: []string{pack.RootFolder, pack.Folder}, putBack: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, nodetest.Options{})
				id := n.Create("logs/app")
				want := archiveEach(n, id, "indexed")
				compact(t, n)
				want = append(want, archiveEach(n, id, "waiting")...)
				n.Kill()
				lost := n.Cluster().Keys("claims/")
				for _, prefix := range c.lost {
					lost = append(lost, n.Cluster().Keys(prefix)...)
				}
				putBack := remove(t, n.Cluster().Bucket, lost...)
				acceptAdoption(t, n)
				n.Cluster().Start()
				if c.putBack {
					putBack()
				}
				repairTo(t, n, id, 0)
				compact(t, n)
				n.Kill()
				n, _ = restored(t, fromBucketOf(t, n))
				wantRecords(t, n, id, 0, want...)
			})
		})
	}
}

func TestAdoptionDoesNotReplaceTheRootOfAnIndexThatIsLeft(t *testing.T) {
	for _, name := range []string{"the root is missing", "the bucket has a later root"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, nodetest.Options{})
				id := n.Create("logs/app")
				want := archiveEach(n, id, "first", "second")
				compact(t, n)
				named, err := n.Catalog.Packs().Root(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				n.Kill()
				remove(t, n.Cluster().Bucket, slices.Concat(n.Cluster().Keys(pack.RootFolder), n.Cluster().Keys(pack.Prefix(1, pack.Draft)))...)
				later := &pack.Root{Generation: 1, Number: named.Number + 5}
				if name == "the bucket has a later root" {
					data, err := later.Encode()
					if err != nil {
						t.Fatal(err)
					}
					put(t, n.Cluster().Bucket, later.Published().String(), data)
					remove(t, n.Cluster().Bucket, n.Cluster().Keys(pack.Prefix(1, pack.Part))...)
				}
				remove(t, n.Cluster().Bucket, n.Cluster().Keys("claims/")...)
				shared := func() []string {
					return slices.Concat(n.Cluster().Keys(pack.RootFolder), n.Cluster().Keys(pack.Folder))
				}
				before := shared()
				acceptAdoption(t, n)
				if name == "the root is missing" { // The compactor rebuilds it from the packs.
					n.Cluster().Start()
					compact(t, n)
					time.Sleep(15 * time.Minute)
					wantRecords(t, n, id, 0, want...)
					return
				}
				if err := n.TryStart(); err == nil || !strings.Contains(err.Error(), "the catalog is older") {
					t.Errorf("start = %v, want a refusal of the catalog", err)
				}
				if after := shared(); !slices.Equal(after, before) {
					t.Errorf("shared objects = %q, want %q", after, before)
				}
			})
		})
	}
}

func TestAnInterruptedAdoptionIsRepeated(t *testing.T) {
	for name, key := range map[string]string{"draft": pack.Folder, "root": pack.RootFolder, "marker": "claims/"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, nodetest.Options{})
				id := n.Create("logs/app")
				n.Archive(id, "lost")
				compact(t, n)
				n.Kill()
				remove(t, n.Cluster().Bucket, n.Cluster().Keys("")...)
				acceptAdoption(t, n)
				n.Faults.Inject(fault.Fault{Op: fault.Put, Key: key, Times: -1, Before: bucket.ErrDenied})
				if err := n.TryStart(); err == nil {
					t.Fatalf("the node started although it cannot write to %s", key)
				}
				n.Faults.Clear()
				n.Cluster().Start()
				repairTo(t, n, id, 1)
				n.Archive(id, "new")
				compact(t, n)
				wantRecords(t, n, id, 1, "new")
			})
		})
	}
}
