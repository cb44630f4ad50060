package restore_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/memkv"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
	"github.com/varve-io/varve/tiering/pack"
)

// variety is a stream of each kind.
type variety struct {
	small, mixed, trimmed, deleted, replaced, recreated meta.ShardID

	mixedValues []string
	numbered    broker.Append
	setBack     bool // Nothing proves that all shards were archived after the group's commit.
}

func writeVariety(t *testing.T, n *nodetest.Node) *variety {
	t.Helper()
	v := &variety{small: n.Create("logs/small"), mixed: n.Create("logs/mixed"), trimmed: n.Create("logs/trimmed"), deleted: n.Create("logs/deleted"), replaced: n.Create("logs/again")}
	archiveTogether(t, n, []meta.ShardID{v.small, v.trimmed, v.deleted, v.replaced}, func(id meta.ShardID) string { return "first of " + id.Stream.Name })
	v.mixedValues = archiveEach(n, v.mixed, "m0", large("m1"), "m2", "m3", large("m4"), "m5")
	archiveEach(n, v.trimmed, "t1", large("t2"), "t3", "t4")
	trim(t, n, v.trimmed, 4)
	if _, err := n.Broker.Commit(t.Context(), v.small, broker.Commit{Group: "readers", Offset: 1}); err != nil {
		t.Fatal(err)
	}
	v.numbered = broker.Append{Batch: nodetest.Batch(batch.Producer{ID: 7}, "numbered"), Level: replica.Archive}
	v.resend(t, n)
	n.Delete(v.deleted)
	n.Delete(v.replaced)
	v.recreated = n.Create("logs/again")
	n.Archive(v.recreated, "second incarnation")
	return v
}

// resend sends the producer's batch, which must be stored once.
func (v *variety) resend(t *testing.T, n *nodetest.Node) {
	t.Helper()
	a := v.numbered
	a.Batch = slices.Clone(a.Batch)
	if _, err := n.Send(n.Cluster().Context(), v.small, a); err != nil {
		t.Fatal(err)
	}
}

func (v *variety) check(t *testing.T, n *nodetest.Node) {
	t.Helper()
	v.resend(t, n)
	wantRecords(t, n, v.small, 0, "first of small", "numbered")
	wantRecords(t, n, v.mixed, 0, v.mixedValues...)
	wantRecords(t, n, v.trimmed, 4, "t4")
	wantRecords(t, n, v.recreated, 0, "second incarnation")
	wantNoStream(t, n, v.deleted.Stream)
	want := meta.Offset(1)
	if v.setBack {
		want = 0
	}
	if _, err := n.Broker.Commit(t.Context(), v.small, broker.Commit{Group: "readers", Offset: want, Expected: &want}); err != nil {
		t.Errorf("the group is not at offset %d: %v", want, err)
	}
}

// Rows: S12, S13, T8
func TestRestoreOfPacks(t *testing.T) {
	for _, c := range []struct {
		name                    string
		compact, snapshot, copy bool
	}{
		{name: "waiting packs"}, {name: "indexed packs", compact: true}, {name: "with a snapshot", compact: true, snapshot: true},
		{name: "copy of waiting packs", copy: true}, {name: "copy of indexed packs", copy: true, compact: true, snapshot: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old := start(t, nodetest.Options{})
				v := writeVariety(t, old)
				v.setBack = !c.snapshot && !c.compact // The compaction leaves time to record the horizon.
				if c.snapshot {
					takeSnapshot(t, old)
				}
				if c.compact {
					compact(t, old)
				}
				old.Kill()
				o := fromBucketOf(t, old)
				if c.copy {
					o.Copy, o.Bucket = true, mem.New("copy")
				}
				n, plan := restored(t, o)
				if plan.Streams != 4 || plan.DeletedStreams != 2 {
					t.Errorf("restored %d streams and %d deleted names, want 4 and 2", plan.Streams, plan.DeletedStreams)
				}
				v.check(t, n)
				v.mixedValues = append(v.mixedValues, archiveEach(n, v.mixed, "m6", large("m7"), "m8")...)
				if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
					t.Fatal(err)
				}
				compact(t, n)
				v.check(t, n)
				n.Kill()
				n, _ = restored(t, fromBucketOf(t, n))
				v.check(t, n)
			})
		})
	}
}

// Rows: S13. A name whose only trace is a slice must not get that incarnation again.
func TestS13_SlicesRaiseTheIncarnationFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{Tune: nodetest.Clock(func() time.Time { return time.Now().Add(time.Hour) })})
		id := old.Create("logs/app")
		old.Archive(id, "old")
		old.Kill()
		o := options(t, mem.New("new")) // In its own bucket, the name would be reserved.
		o.SourceBucket, o.Copy = old.Cluster().Bucket, true
		o.Include = []string{"other"}
		n, _ := restored(t, o)
		again := n.Create("logs/app")
		if again.Incarnation <= id.Incarnation {
			t.Errorf("new incarnation = %d, want one above %d", again.Incarnation, id.Incarnation)
		}
		wantRecords(t, n, again, 0)
	})
}

// Rows: S13, T10. The old cluster runs on, and one of its uploads lands after the restore.
func TestS13_RestoringTwiceIgnoresWhatTheOldClusterAdds(t *testing.T) {
	for _, late := range []struct{ folder, value string }{{pack.Folder, "late"}, {"manifests/", large("late")}} {
		for _, between := range [][]string{nil, {"new"}, {large("new")}} {
			t.Run(fmt.Sprintf("%s then %.3q", strings.TrimSuffix(late.folder, "/"), between), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					old := start(t, nodetest.Options{})
					id, empty := old.Create("logs/app"), old.Create("logs/empty")
					want := archiveEach(old, id, "a", "b")
					takeSnapshot(t, old)
					hold := old.Faults.Hold(fault.Fault{Op: fault.Put, Key: late.folder, Times: -1, Late: true})
					old.Append(id, late.value)
					old.Append(empty, late.value)
					old.Broker.Snapshots().Capture(t.Context(), []meta.ShardID{id, empty}) // It times out, with the uploads on their way.

					arrive := func() {}
					if segments := old.Cluster().Keys("streams/"); len(segments) > 0 { // A restore would take their records.
						putBack := remove(t, old.Cluster().Bucket, segments...)
						again := old.Faults.Hold(fault.Fault{Op: fault.Put, Key: "streams/", Times: -1}) // The leader would replace them.
						arrive = func() {
							putBack()
							again.Release()
						}
					}
					second, _ := restored(t, fromBucketOf(t, old))
					arrive()
					hold.Release()
					time.Sleep(time.Minute)
					if len(brokertest.ObjectsHolding(t, old.Cluster().Bucket, "late")) == 0 {
						t.Fatal("the old cluster's upload did not land")
					}
					if between != nil {
						want = append(want, archiveEach(second, id, between...)...)
						compact(t, second)
						wantRecords(t, second, id, 0, want...)
					}
					third, _ := restored(t, fromBucketOf(t, old))
					wantRecords(t, third, id, 0, want...)
					wantRecords(t, third, empty, 0)
				})
			})
		}
	}
}

// Rows: S11, S13
func TestS11_RestoreToASnapshotAfterJoinsAndTrims(t *testing.T) {
	for _, into := range []bool{false, true} {
		t.Run(fmt.Sprint("into ", into), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old := start(t, nodetest.Options{})
				id, empty, gone := old.Create("logs/app"), old.Create("logs/empty"), old.Create("logs/gone")
				want := archiveEach(old, id, slices.Concat([]string{"a", large("b")}, numbered("kept", 9))...)
				old.Archive(gone, "deleted later")
				first := takeSnapshot(t, old)
				later := archiveEach(old, id, slices.Concat(numbered("discarded", 9), []string{large("discarded"), "discarded last"})...)
				old.Archive(empty, "discarded")
				old.Delete(gone)
				trim(t, old, id, 15)
				second := takeSnapshot(t, old)
				compact(t, old)
				time.Sleep(5 * time.Minute) // Garbage collection must keep the manifest under the snapshot's slice.
				old.Kill()

				o := fromBucketOf(t, old)
				if o.Snapshot = first.String(); into {
					o.Copy, o.Bucket = true, mem.New("copy")
				}
				n, _ := restored(t, o)
				if wantRecords(t, n, empty, 0); into {
					takeSnapshot(t, n) // The copy has none, and only a snapshot knows an empty stream.
				}
				n.Kill()
				for round := range 2 { // No later restore brings back what the first one has discarded.
					n, _ = restored(t, fromBucketOf(t, n))
					wantRecords(t, n, id, 0, want...)
					wantRecords(t, n, empty, 0)
					wantNoStream(t, n, gone.Stream)
					want = append(want, archiveEach(n, id, fmt.Sprint("new ", round))...)
					takeSnapshot(t, n)
					if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
						t.Fatal(err)
					}
					compact(t, n)
					n.Kill()
				}
				o = fromBucketOf(t, old)
				o.Snapshot = second.String()
				n, _ = restored(t, o)
				wantRecords(t, n, id, 15, later[4:]...)
			})
		})
	}
}

// Rows: S12
func TestS12_ADeletedStreamStaysDeletedIfListingsOmitItsTombstone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		id := old.Create("logs/gone")
		old.Archive(id, "secret")
		old.Delete(id)
		takeSnapshot(t, old)
		old.Kill()
		packWith(t, old.Cluster().Bucket, "secret")
		n, _ := restored(t, options(t, &omittingBucket{old.Cluster().Bucket, "tombstones/"}))
		wantNoStream(t, n, id.Stream)
	})
}

// Rows: T9. A stream that was left out is still there for a later restore.
func TestRestoreOfChosenStreamsKeepsTheOthersInThePacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		ids := []meta.ShardID{old.Create("logs/chosen"), old.Create("other/private")}
		archiveTogether(t, old, ids, func(id meta.ShardID) string { return "record of " + id.Stream.Name })
		old.Kill()

		o := fromBucketOf(t, old)
		o.Include, o.Copy, o.Bucket = []string{"logs"}, true, mem.New("copy")
		n, _ := restored(t, o)
		wantRecords(t, n, ids[0], 0, "record of chosen")
		if keys := brokertest.ObjectsHolding(t, o.Bucket, "private"); len(keys) > 0 {
			t.Errorf("the copy has the other stream in %q", keys)
		}

		o = fromBucketOf(t, old)
		o.Include = []string{"logs"}
		n, _ = restored(t, o)
		wantNoStream(t, n, ids[1].Stream)
		if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
			t.Fatal(err)
		}
		compact(t, n)
		n.Kill()
		n, _ = restored(t, fromBucketOf(t, old))
		wantRecords(t, n, ids[1], 0, "record of private")
	})
}

// Rows: S13, S15
func TestRestoreCanBeRepeatedAfterEachWrite(t *testing.T) {
	for _, into := range []bool{false, true} {
		for skip, done := 0, false; !done; skip++ {
			synctest.Test(t, func(t *testing.T) {
				old := start(t, nodetest.Options{})
				id := old.Create("logs/app")
				want := archiveEach(old, id, "a", large("b"), "c")
				old.Kill()
				o := fromBucketOf(t, old)
				if into {
					o.Copy, o.Bucket = true, mem.New("copy")
				}
				faults := fault.New(o.Bucket)
				faults.Inject(fault.Fault{Op: fault.Put, Skip: skip, Times: -1, After: meta.Invalidf("the process ends")})
				o.Bucket = faults
				_, err := restore.Run(t.Context(), o)
				if done = err == nil; done {
					if skip < 5 {
						t.Fatalf("the restore wrote %d objects, want a claim, a pack, a part, a root and a marker", skip)
					}
					return
				}
				faults.Clear()
				n, _ := restored(t, o)
				wantRecords(t, n, id, 0, want...)
				compact(t, n)
				n.Kill()
				n, _ = restored(t, options(t, o.Bucket))
				wantRecords(t, n, id, 0, want...)
			})
			if t.Failed() {
				t.Fatalf("with --into %t, after %d writes", into, skip+1)
			}
		}
	}
}

// The old cluster runs, and rewrites its packs between the plan and the copy.
func TestCopyFollowsRewrittenPacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		id := old.Create("logs/app")
		want := archiveEach(old, id, numbered("record", 16)...)
		o, attempts := fromBucketOf(t, old), 0
		o.Copy, o.Bucket = true, mem.New("copy")
		o.Copying = func(int64) (func(int64), func()) {
			if attempts++; attempts == 1 {
				compact(t, old)
			}
			return func(int64) {}, func() {}
		}
		n, _ := restored(t, o)
		if wantRecords(t, n, id, 0, want...); attempts != 2 {
			t.Errorf("attempts = %d, want 2", attempts)
		}
	})
}

// Rows: T10, S8
func TestPacksOfTheOldClusterStayUntilInherit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		kept, purged := old.Create("logs/kept"), old.Create("logs/purged")
		archiveTogether(t, old, []meta.ShardID{kept, purged}, func(id meta.ShardID) string { return "record of " + id.Stream.Name })
		compact(t, old)
		old.Kill()
		objects := func() []string {
			return slices.Concat(old.Cluster().Keys(pack.Folder+meta.Hex(uint64(1))), old.Cluster().Keys(pack.RootFolder+meta.Hex(uint64(1))))
		}
		before := objects()
		n, _ := restored(t, fromBucketOf(t, old))
		n.Delete(purged)
		if err := n.Catalog.Purges().MakeWhole(t.Context(), purged.Stream); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Minute)
		compact(t, n)
		if got := objects(); !slices.Equal(got, before) {
			t.Errorf("objects of the old cluster = %q, want still %q", got, before)
		}
		if problems := problem.Texts(n.Broker.Compactor().Problems()); !strings.Contains(strings.Join(problems, "\n"), "cluster inherit") {
			t.Errorf("problems = %q, want the advice to run cluster inherit", problems)
		}
		if p := n.Broker.Compactor().Problems()[0]; p.CanEndByItself {
			t.Errorf("the problem %q can end by itself, so `cluster status --wait` would wait for it", p.Text)
		}
		if err := n.Catalog.Restore().Inherit(t.Context()); err != nil {
			t.Fatal(err)
		}
		compact(t, n)
		if keys := brokertest.ObjectsHolding(t, old.Cluster().Bucket, "record of purged"); len(keys) > 0 {
			t.Errorf("after the inherit, %q hold the purged record, want none", keys)
		}
		if left := objects(); !slices.Equal(left, brokertest.ObjectsHolding(t, old.Cluster().Bucket, "record of kept")) && len(left) > 0 {
			t.Errorf("after the inherit, the old cluster's %q are left, want at most the pack that is needed", left)
		}
		wantRecords(t, n, kept, 0, "record of kept")
	})
}

func TestEachPlanOfARestoreReadsEachPackOnceAndNoSlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		var ids []meta.ShardID
		for _, name := range numbered("s", 200) {
			ids = append(ids, old.Create("logs/"+strings.ReplaceAll(name, " ", "")))
		}
		archiveTogether(t, old, ids, func(meta.ShardID) string { return "indexed" })
		takeSnapshot(t, old)
		compact(t, old)
		archiveTogether(t, old, ids, func(meta.ShardID) string { return "waiting" })
		old.Kill()
		counted, gets := fault.New(old.Cluster().Bucket), make(chan string, 1000)
		counted.Watch(func(c fault.Call) {
			if strings.HasSuffix(c.Key, ".blocked") { // Each write is guarded by a check for this note.
				return
			}
			folder, _, _ := strings.Cut(c.Key, "/")
			if (c.Op == fault.Get || c.Op == fault.Load) && folder != "claims" && folder != "snapshots" && folder != "journal" {
				gets <- c.Key
			}
		})
		plan, err := restore.Run(t.Context(), options(t, counted))
		if err != nil || plan.Streams != len(ids) {
			t.Fatalf("restore: %+v, %v", plan, err)
		}
		// The root, the part and the directory of each waiting pack, before the claim and after it.
		if want := 2 * (2 + len(brokertest.ObjectsHolding(t, old.Cluster().Bucket, "waiting"))); len(gets) != want || want > 20 {
			t.Errorf("GETs = %d, want %d and at most 20", len(gets), want)
		}
		if s := firstShard(t, plan); s.NextOffset != 2 || s.Bytes == 0 || s.Oldest == 0 {
			t.Errorf("shard = %+v, want 2 records with their size and age", s)
		}
	})
}

// Rows: S10, S15
func TestS10_MissingDataStopsARestore(t *testing.T) {
	type damage func(t *testing.T, n *nodetest.Node) (view bucket.Bucket)
	removing := func(text string) damage {
		return func(t *testing.T, n *nodetest.Node) bucket.Bucket {
			remove(t, n.Cluster().Bucket, packWith(t, n.Cluster().Bucket, text))
			return n.Cluster().Bucket
		}
	}
	omitting := func(prefix func(*testing.T, *nodetest.Node) string) damage {
		return func(t *testing.T, n *nodetest.Node) bucket.Bucket {
			return &omittingBucket{n.Cluster().Bucket, prefix(t, n)}
		}
	}
	flipping := func(key func(*testing.T, *nodetest.Node) string, at ...int) damage {
		return func(t *testing.T, n *nodetest.Node) bucket.Bucket {
			for _, i := range at {
				flip(t, n.Cluster().Bucket, key(t, n), i)
			}
			return n.Cluster().Bucket
		}
	}
	packOf := func(text string) func(*testing.T, *nodetest.Node) string {
		return func(t *testing.T, n *nodetest.Node) string { return packWith(t, n.Cluster().Bucket, text) }
	}
	last := func(prefix string) func(*testing.T, *nodetest.Node) string {
		return func(_ *testing.T, n *nodetest.Node) string { return slices.Max(n.Cluster().Keys(prefix)) }
	}
	for _, c := range []struct {
		name    string
		damage  damage
		refusal string      // in the error; "" if nothing is lost
		next    meta.Offset // after the loss is accepted
		gap     bool        // offset 1 is unreadable then
	}{
		{"a middle pack is gone", removing("middle"), "offsets 1 to 1", 3, true},
		{"an indexed pack is gone", func(t *testing.T, n *nodetest.Node) bucket.Bucket {
			n.Cluster().Start()
			compact(t, n)
			n.Kill()
			return removing("middle")(t, n)
		}, "offsets 1 to 1", 3, true},
		{"a middle pack is not listed", omitting(packOf("middle")), "offsets 1 to 1", 3, true},
		{"the pack of the snapshot's mark is gone", removing("newest"), "continue at offset 2", 2, false},
		{"a directory is damaged", flipping(packOf("newest"), -pack.FooterSize-1), "", 3, false},
		{"a directory and a header are damaged", flipping(packOf("newest"), 14, -pack.FooterSize-1), "may hold the newest records", 2, false},
		{"an index part is damaged", flipping(last(pack.Prefix(1, pack.Part)), 9), "", 3, false},
		{"the newest root is damaged", flipping(last(pack.RootFolder), 90), "", 3, false},
		{"the newest root and its draft are damaged", func(t *testing.T, n *nodetest.Node) bucket.Bucket {
			remove(t, n.Cluster().Bucket, n.Cluster().Keys(pack.Prefix(1, pack.Draft))...)
			return flipping(last(pack.RootFolder), 90)(t, n)
		}, "--accept-loss", 3, false},
		{"no root is listed", omitting(func(*testing.T, *nodetest.Node) string { return pack.RootFolder }), "lists no root", 3, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old := start(t, nodetest.Options{})
				id := old.Create("logs/app")
				old.Archive(id, "indexed")
				compact(t, old)
				archiveEach(old, id, "middle", "newest")
				takeSnapshot(t, old)
				old.Kill()
				o := options(t, c.damage(t, old))
				if c.refusal != "" {
					for _, o.DryRun = range []bool{true, false} {
						if _, err := restore.Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), c.refusal) {
							t.Fatalf("restore with dry run %t: got %v, want an error with %q", o.DryRun, err, c.refusal)
						}
					}
					o.AcceptLoss = true
				}
				plan, err := restore.Run(t.Context(), o)
				if err != nil || len(plan.Losses) > 0 != o.AcceptLoss {
					t.Fatalf("restore: %+v, %v, want losses only if they had to be accepted", plan, err)
				}
				n := start(t, nodetest.Options{KV: o.KV.(*memkv.Store), Bucket: old.Cluster().Bucket}, job.Scrub)
				if !c.gap {
					wantRecords(t, n, id, 0, []string{"indexed", "middle", "newest"}[:c.next]...)
					return
				}
				if got, err := n.TryRead(t.Context(), id, 0); !errors.Is(err, meta.ErrCorrupt) || len(got) > 1 {
					t.Errorf("read across the gap = %q, %v, want an error at offset 1", got, err)
				}
				if got := n.Read(id, 2); !slices.Equal(got, []string{"newest"}) {
					t.Errorf("records after the gap = %q, want the newest", got)
				}
			})
		})
	}
}

// Rows: S10. The advice of the refusal holds: with the object back, the same restore goes on.
func TestS10_RestoreGoesOnWhenTheMissingPackIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		id, only := old.Create("logs/app"), old.Create("logs/only")
		want := archiveEach(old, id, "oldest", "second")
		old.Archive(only, "the only record")
		takeSnapshot(t, old)
		old.Kill()
		putBack := remove(t, old.Cluster().Bucket, packWith(t, old.Cluster().Bucket, "oldest"), packWith(t, old.Cluster().Bucket, "the only record"))
		o := fromBucketOf(t, old)
		if _, err := restore.Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "logs/app") || !strings.Contains(err.Error(), "logs/only") {
			t.Fatalf("restore: got %v, want an error that names both streams", err)
		}
		putBack()
		n, _ := restored(t, o)
		wantRecords(t, n, id, 0, want...)
		wantRecords(t, n, only, 0, "the only record")
	})
}

// Rows: S9, S15. A listing shows an old root, or only that of an earlier generation.
func TestRestoreFindsRootsThatTheListingOmits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := start(t, nodetest.Options{})
		id := old.Create("logs/app")
		old.Archive(id, "a")
		if err := old.Broker.Compactor().Round(t.Context()); err != nil {
			t.Fatal(err)
		}
		old.Kill()
		newest := pack.RootID{Generation: 1, Number: 2}
		o := options(t, &omittingBucket{old.Cluster().Bucket, newest.String()})
		if plan, err := restore.Run(t.Context(), o); err != nil || plan.Packs.Root != newest {
			t.Fatalf("restore: %+v, %v, want one from root %s", plan, err, newest)
		}
		o = options(t, &omittingBucket{old.Cluster().Bucket, pack.RootID{Generation: 2, Number: tiering.FirstRoot}.String()})
		if _, err := restore.Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "generation 2") {
			t.Errorf("restore without the root of generation 2: got %v, want a refusal", err)
		}
	})
}
