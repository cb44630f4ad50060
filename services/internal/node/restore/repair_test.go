package restore_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Rows: S10. A repair gives up only the oldest missing records, whether the shard is served,
// hibernates or was restored with the loss accepted. The bucket can be restored afterwards.
func TestRepairOfPackedRecords(t *testing.T) {
	values := []string{"oldest", "second", large("third"), "fourth", "newest"}
	packs := func(texts ...string) func(*testing.T, *nodetest.Node) []string {
		return func(t *testing.T, n *nodetest.Node) (keys []string) {
			for _, text := range texts {
				keys = append(keys, packWith(t, n.Cluster().Bucket, text))
			}
			return keys
		}
	}
	for _, c := range []struct {
		name string
		lose func(*testing.T, *nodetest.Node) []string
		want archive.Repaired
	}{
		{"nothing", nil, archive.Repaired{}},
		{"the oldest pack", packs("oldest"), archive.Repaired{GivenUp: tiering.OffsetRange{Next: 1}, Start: 1, Applied: true}},
		{"a middle pack", packs("second"), archive.Repaired{Gaps: []tiering.OffsetRange{{First: 1, Next: 2}}}},
		{"two packs and the segment", func(t *testing.T, n *nodetest.Node) []string {
			return append(packs("oldest", "second")(t, n), n.Cluster().Keys("streams/")...)
		}, archive.Repaired{GivenUp: tiering.OffsetRange{Next: 3}, Start: 3, Applied: true}},
		{"the manifest under the slices", func(_ *testing.T, n *nodetest.Node) []string { return n.Cluster().Keys("manifests/") },
			archive.Repaired{ManifestRebuilt: true, Applied: true}},
	} {
		for _, state := range []string{"served", "indexed", "hibernating", "restored"} {
			t.Run(c.name+"/"+state, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := start(t, hibernating(), job.Scrub)
					id := n.Create("logs/app")
					archiveEach(n, id, values...)
					switch state {
					case "indexed":
						compact(t, n)
					case "hibernating":
						brokertest.AwaitHibernation(n, 30*time.Minute, id)
					}
					n.Kill() // The next process has no caches.
					if c.lose != nil {
						remove(t, n.Cluster().Bucket, c.lose(t, n)...)
					}
					o := fromBucketOf(t, n)
					if o.AcceptLoss = true; state == "restored" {
						n, _ = restored(t, o, job.Scrub)
					} else {
						n.Cluster().Start()
					}
					got, err := n.Broker.Archiver().Repair(n.Cluster().Context(), id, true)
					if state == "restored" && c.want.ManifestRebuilt { // The restore has done that.
						c.want = archive.Repaired{}
					}
					if err != nil || got.GivenUp != c.want.GivenUp || !slices.Equal(got.Gaps, c.want.Gaps) || got.Start != c.want.Start ||
						got.ManifestRebuilt != c.want.ManifestRebuilt || got.StateLost || got.Applied != c.want.Applied {
						t.Fatalf("repair = %+v, %v, want %+v", got, err, c.want)
					}
					if len(c.want.Gaps) > 0 {
						return
					}
					want := slices.Concat(values[c.want.Start:], archiveEach(n, id, "after the repair"))
					wantRecords(t, n, id, c.want.Start, want...)
					compact(t, n)
					n.Kill()
					n, _ = restored(t, fromBucketOf(t, n))
					wantRecords(t, n, id, c.want.Start, want...)
				})
			})
		}
	}
}

// The slice that a hibernating shard continues from is lost. An earlier slice provides a state.
func TestRepairOfALostLastSlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, hibernating())
		id := n.Create("logs/app")
		n.Archive(id, "kept")
		kept := n.Cluster().Keys("packs/")
		n.Archive(id, "lost")
		brokertest.AwaitHibernation(n, 30*time.Minute, id)
		n.Kill()
		remove(t, n.Cluster().Bucket, slices.DeleteFunc(n.Cluster().Keys("packs/"), func(key string) bool { return slices.Contains(kept, key) })...)
		n.Cluster().Start()
		got, err := n.Broker.Archiver().Repair(n.Cluster().Context(), id, true)
		if want := []tiering.OffsetRange{{First: 1, Next: 2}}; err != nil || !got.ManifestRebuilt || !got.StateLost || !slices.Equal(got.Gaps, want) {
			t.Fatalf("repair = %+v, %v, want a rebuilt manifest, a lost state and the gap %v", got, err, want)
		}
		n.Archive(id, "new")
		if got, err := n.TryRead(n.Cluster().Context(), id, 0); err == nil || !slices.Equal(got, []string{"kept"}) {
			t.Errorf("read from the start = %q, %v, want the first record and an error", got, err)
		}
		if got := n.Read(id, 2); !slices.Equal(got, []string{"new"}) {
			t.Errorf("records from offset 2 = %q, want the new one", got)
		}
	})
}

// Rows: S9. A pack that the store refuses proves no loss.
func TestRepairGivesUpNothingThatARefusedPackMayHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, nodetest.Options{})
		id := n.Create("logs/app")
		want := archiveEach(n, id, "oldest", "newest")
		n.Kill()
		key := packWith(t, n.Cluster().Bucket, "oldest")
		n.Faults.Inject(fault.Fault{Key: key, Times: -1, Before: bucket.ErrDenied})
		n.Cluster().Start()
		if got, err := n.Broker.Archiver().Repair(n.Cluster().Context(), id, true); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("repair = %+v, %v, want an error that names %s", got, err, key)
		}
		n.Faults.Clear()
		time.Sleep(2 * time.Minute)
		wantRecords(t, n, id, 0, want...)
	})
}

// A rebuilt manifest has new content under an old key. A slice that followed it would name that key,
// and a broker that has cached the old content would continue from it.
func TestARebuiltManifestIsSupersededByAManifest(t *testing.T) {
	for name, idle := range map[string]time.Duration{"served": 0, "hibernating": 10 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := start(t, hibernating())
				id := n.Create("logs/app")
				want := archiveEach(n, id, "packed", large("own segment"))
				time.Sleep(idle)
				n.Kill()
				remove(t, n.Cluster().Bucket, n.Cluster().Keys("manifests/")...)
				n.Cluster().Start()
				if got, err := n.Broker.Archiver().Repair(n.Cluster().Context(), id, true); err != nil || !got.ManifestRebuilt {
					t.Fatalf("repair = %+v, %v, want a rebuilt manifest", got, err)
				}
				repaired := n.Cluster().Keys("manifests/")
				if len(repaired) != 2 {
					t.Fatalf("manifests = %v, want the rebuilt one and a later one", repaired)
				}
				want = append(want, archiveEach(n, id, "packed again")...)
				if got := n.Cluster().Keys("manifests/"); !slices.Equal(got, repaired) {
					t.Errorf("manifests after a small append = %v, want %v", got, repaired)
				}
				wantRecords(t, n, id, 0, want...)
			})
		})
	}
}
