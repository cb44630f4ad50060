package restore

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/services/servicetest/brokertest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Rows: S10. A repair gives up only the oldest missing records, whether the shard is served,
// hibernates or was restored with the loss accepted. The bucket can be restored afterwards.
func TestRepairOfPackedRecords(t *testing.T) {
	values := []string{"oldest", "second", large("third"), "fourth", "newest"}
	packs := func(texts ...string) func(*testing.T, *servicetest.Node) []string {
		return func(t *testing.T, n *servicetest.Node) (keys []string) {
			for _, text := range texts {
				keys = append(keys, packWith(t, n.Bucket, text))
			}
			return keys
		}
	}
	for _, c := range []struct {
		name string
		lose func(*testing.T, *servicetest.Node) []string
		want archive.Repaired
	}{
		{"nothing", nil, archive.Repaired{}},
		{"the oldest pack", packs("oldest"), archive.Repaired{GivenUp: tiering.OffsetRange{Next: 1}, Start: 1, Applied: true}},
		{"a middle pack", packs("second"), archive.Repaired{Gaps: []tiering.OffsetRange{{First: 1, Next: 2}}}},
		{"two packs and the segment", func(t *testing.T, n *servicetest.Node) []string {
			return append(packs("oldest", "second")(t, n), n.Keys("streams/")...)
		}, archive.Repaired{GivenUp: tiering.OffsetRange{Next: 3}, Start: 3, Applied: true}},
		{"the manifest under the slices", func(_ *testing.T, n *servicetest.Node) []string { return n.Keys("manifests/") },
			archive.Repaired{ManifestRebuilt: true, Applied: true}},
	} {
		for _, state := range []string{"served", "indexed", "hibernating", "restored"} {
			t.Run(c.name+"/"+state, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := startWith(t, servicetest.Options{Sleep: 10 * time.Minute, Purge: 24 * time.Hour, Twins: broker.Twins{NoScrub: true}})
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
						remove(t, n.Bucket, c.lose(t, n)...)
					}
					o := options(t, n.Bucket)
					if o.AcceptLoss = true; state == "restored" {
						n, _ = restored(t, o)
					} else {
						restart(n)
					}
					got, err := n.Broker.Archiver().Repair(n.Context(), id, true)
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
					n, _ = restored(t, options(t, n.Bucket))
					wantRecords(t, n, id, c.want.Start, want...)
				})
			})
		}
	}
}

// The slice that a hibernating shard continues from is lost. An earlier slice provides a state.
func TestRepairOfALostLastSlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWith(t, servicetest.Options{Sleep: 10 * time.Minute, Purge: 24 * time.Hour})
		id := n.Create("logs/app")
		n.Archive(id, "kept")
		kept := n.Keys("packs/")
		n.Archive(id, "lost")
		brokertest.AwaitHibernation(n, 30*time.Minute, id)
		n.Kill()
		remove(t, n.Bucket, slices.DeleteFunc(n.Keys("packs/"), func(key string) bool { return slices.Contains(kept, key) })...)
		restart(n)
		got, err := n.Broker.Archiver().Repair(n.Context(), id, true)
		if want := []tiering.OffsetRange{{First: 1, Next: 2}}; err != nil || !got.ManifestRebuilt || !got.StateLost || !slices.Equal(got.Gaps, want) {
			t.Fatalf("repair = %+v, %v, want a rebuilt manifest, a lost state and the gap %v", got, err, want)
		}
		n.Archive(id, "new")
		if got, err := n.TryRead(n.Context(), id, 0); err == nil || !slices.Equal(got, []string{"kept"}) {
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
		n := start(t, servicetest.World{})
		id := n.Create("logs/app")
		want := archiveEach(n, id, "oldest", "newest")
		n.Kill()
		key := packWith(t, n.Bucket, "oldest")
		n.Faults.Inject(fault.Fault{Key: key, Times: -1, Before: bucket.ErrDenied})
		restart(n)
		if got, err := n.Broker.Archiver().Repair(n.Context(), id, true); err == nil || !strings.Contains(err.Error(), key) {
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
	for name, idle := range map[string]time.Duration{"served": 0, "hibernating": 30 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startWith(t, servicetest.Options{Sleep: 10 * time.Minute, Purge: 24 * time.Hour})
				id := n.Create("logs/app")
				want := archiveEach(n, id, "packed", large("own segment"))
				time.Sleep(idle)
				n.Kill()
				remove(t, n.Bucket, n.Keys("manifests/")...)
				restart(n)
				if got, err := n.Broker.Archiver().Repair(n.Context(), id, true); err != nil || !got.ManifestRebuilt {
					t.Fatalf("repair = %+v, %v, want a rebuilt manifest", got, err)
				}
				repaired := n.Keys("manifests/")
				if len(repaired) != 2 {
					t.Fatalf("manifests = %v, want the rebuilt one and a later one", repaired)
				}
				want = append(want, archiveEach(n, id, "packed again")...)
				if got := n.Keys("manifests/"); !slices.Equal(got, repaired) {
					t.Errorf("manifests after a small append = %v, want %v", got, repaired)
				}
				wantRecords(t, n, id, 0, want...)
			})
		})
	}
}
