package gc

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

// manifestsAtOnce is how many superseded manifests a scan holds in memory.
const manifestsAtOnce = 16

// A retired segment is deleted once the manifest that omits it is written and no reader uses it.
func TestRetiredObjects(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		segments := l.archive(4, 9)
		reader := l.reader()
		l.start = 40
		l.mark(nil)
		l.collect()
		l.wantSegments(segments...)
		if n := l.queued(); n != 0 {
			t.Fatalf("%d objects are queued before the manifest is written, want none", n)
		}
		l.write()
		l.collect()
		l.wantWaiting(segments[:2]...)
		_, err := l.read(reader, 0, 1<<20)
		must(t, err)
		l.collect()
		l.wantSegments(segments[2:]...)
		l.wantManifests(2)
		l.wantReadable()
	})
}

func TestGraceForReadsElsewhere(t *testing.T) {
	withLeader(t, tiering.Options{Grace: time.Minute}, func(t *testing.T, l *leader) {
		retired := l.archive(1, 9)
		l.trim(18)
		named := l.archive(1, 9)
		for range 2 {
			l.collect()
			l.wantWaiting(retired...)
			time.Sleep(40 * time.Second)
		}
		l.collect()
		l.wantSegments(named...)
		l.wantManifests(2)
	})
}

// B51: if a broker dies at any request of a collection, the stream is readable and the next process finishes.
func TestCollectionDiesAnywhere(t *testing.T) {
	for _, death := range []fault.Fault{
		{Op: fault.Any, Times: -1, Before: bucket.ErrInvalid},
		{Op: fault.Delete, Times: -1, After: bucket.ErrUnavailable},
	} {
		for reached := true; reached; death.Skip++ {
			withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
				segments := l.archive(5, 9)
				l.trim(60)
				l.bucket.ResetCounts()
				l.bucket.Inject(death)
				_, err := l.tryCollect()
				reached = l.bucket.Count(death.Op) > int64(death.Skip)
				if reached != (err != nil) || death.Skip < 2 && !reached {
					t.Fatalf("fault %+v: reached = %t, error = %v, want an error for every failed request", death, reached, err)
				}
				l.bucket.Clear()
				l.wantReadable()
				l.restart()
				l.collect()
				l.wantSegments(segments[3:]...)
				l.wantManifests(2)
				l.wantReadable()
			})
		}
	}
}

// B54: a leader that is deposed during a scan deletes nothing, nor does a cluster that has lost the prefix.
func TestDeletesNeedLeadershipAndTheClaim(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		l.store.GiveUp(l.upload(9).Key)
		deposed := errors.New("no longer the leader")
		l.amend = func(*tiering.Authority) error { return deposed }
		if deleted, err := l.tryCollect(); !errors.Is(err, deposed) || deleted != 0 {
			t.Fatalf("%d objects deleted (error %v), want none and %q", deleted, err, deposed)
		}
		l.amend = nil
		other, err := tiering.New(tiering.Options{Bucket: l.bucket, Cluster: meta.ClusterID{2}})
		must(t, err)
		_, err = other.Ownership().Claim(t.Context(), tiering.ClaimOptions{Takeover: true})
		must(t, errors.Join(err, other.Close()))
		if deleted, err := l.tryCollect(); !errors.Is(err, meta.ErrForeign) || deleted != 0 {
			t.Fatalf("%d objects deleted (error %v), want none and %q", deleted, err, meta.ErrForeign)
		}
	})
}

// The workers need three rounds of three seconds, which is longer than the window of five.
func TestCheckIsNoOlderThanTheDeleteWindow(t *testing.T) {
	slow := slowBucket{mem.New("test"), 3 * time.Second / chunk}
	withLeader(t, tiering.Options{Bucket: slow}, func(t *testing.T, l *leader) {
		var checked atomic.Int64
		l.bucket.Watch(func(c fault.Call) {
			if c.Op == fault.List && c.Key == "claims/" {
				checked.Store(time.Now().UnixNano())
			}
			if age := time.Since(time.Unix(0, checked.Load())); c.Op == fault.Delete && age > 5*time.Second {
				t.Errorf("a delete was sent %v after the check of the claim, want at most 5s", age)
			}
		})
		garbage := l.putUnnamed(2*deleters*chunk+1, l.row.ID, termOf(l.row))
		l.elect()
		time.Sleep(time.Hour)
		l.wantDeleted(len(garbage))
	})
}

// A snapshot keeps objects of a live shard, and of a deleted one.
func TestPinsKeep(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		pinned := l.archive(1, 9)
		pinned = append(pinned, l.manifest.Key())
		l.pins = append(l.pins, l.manifest)
		for range 3 {
			l.trim(18)
		}
		l.collect()
		l.wantPresent(pinned...)
		if _, page := l.find(0, ""); page.Kept == 0 {
			t.Errorf("scan = %+v, want objects that a snapshot keeps", page)
		}

		id := l.row.ID
		must(t, l.store.Tombstones().Put(t.Context(), meta.Tombstone{Stream: id.Stream, Through: id.Incarnation + 22}))
		purge, err := l.store.SweepIncarnation(t.Context(), tiering.IncarnationRequest{
			Stream: id.Stream, Incarnation: id.Incarnation,
			Pins: func(ctx context.Context) ([]tiering.Pin, error) { return l.Pins(ctx, nil, id.Stream, id.Incarnation) },
		})
		if err != nil || purge.Kept != 2 {
			t.Errorf("purge = %+v, %v, want 2 objects kept", purge, err)
		}
		l.wantPresent(pinned...)
		l.wantManifests(1)
	})
}

func TestManyPinsHoldNothingElse(t *testing.T) {
	withLeader(t, tiering.Options{}, func(t *testing.T, l *leader) {
		var pinned []string
		for range 2 * manifestsAtOnce {
			pinned = append(pinned, l.archive(1, 2)...)
			l.pins = append(l.pins, l.manifest)
			l.trim(0) // This manifest names the same segments and is not pinned.
		}
		l.archive(2*manifestsAtOnce-1, 2)
		last := l.archive(1, 2)
		l.trim(l.next - 1)
		l.collect()
		l.wantSegments(slices.Concat(pinned, last)...)
		l.wantManifests(len(l.pins) + 2)
		for _, m := range l.pins {
			l.wantPresent(m.Key())
		}
		l.pins = nil
		l.collect()
		l.wantSegments(last...)
		l.wantManifests(2)
		l.wantReadable()
	})
}

// Retired segments have their grace although there are more superseded manifests than a scan holds in
// memory. The newest manifest that names them stays with them, so that the next process finds them.
func TestBacklogOfManifests(t *testing.T) {
	withLeader(t, tiering.Options{Grace: time.Minute}, func(t *testing.T, l *leader) {
		retired := l.archive(3*manifestsAtOnce-1, 2)
		last := l.archive(1, 2)
		proof := l.manifest.Key()
		for range 3 {
			l.trim(l.next - 1)
		}
		l.collect()
		l.wantWaiting(retired...)
		l.wantPresent(proof)
		l.restart()
		l.collect()
		l.wantWaiting(retired...)
		l.elect()
		l.wantDeleted(0)
		time.Sleep(time.Hour)
		l.collect()
		l.wantSegments(last...)
		l.wantManifests(2)
		l.wantReadable()
	})
}

// A leader with an old view has not read the manifests in between, so it must not take their segments
// for failed uploads, which have no grace.
func TestGraceWithAStaleView(t *testing.T) {
	withLeader(t, tiering.Options{Grace: time.Minute}, func(t *testing.T, l *leader) {
		l.archive(1, 2)
		old := l.manifest
		segments := l.archive(3, 2)
		l.trim(l.next - 1)
		l.elect()
		for _, view := range []*tiering.Manifest{old, nil} {
			l.believe(view)
			l.wantDeleted(0)
			l.wantWaiting(segments[:2]...)
		}
	})
}

// The segments that a trim retires are deleted after their grace, although the running epoch wrote
// them and newer manifests name the same index object.
func TestTrimInsideAnIndexObject(t *testing.T) {
	withLeader(t, tiering.Options{Grace: time.Minute, Twins: narrow(8)}, func(t *testing.T, l *leader) {
		segments := l.archive(10, 2)
		l.collect()
		time.Sleep(time.Hour)
		index := l.manifest.Older[0].Key
		for range 3 {
			l.trim(13)
			l.collect()
			l.wantWaiting(segments[:3]...)
			l.wantSegments(segments...)
		}
		time.Sleep(time.Hour)
		l.collect()
		l.wantSegments(segments[3:]...)
		l.wantManifests(3)
		l.wantPresent(index)
		if loose := l.audit(l.contents()); len(loose) > 0 {
			t.Errorf("objects that no manifest names = %q, want none", loose)
		}
		l.wantReadable()
	})
}

func TestIndexObjectsAreDeletedWithTheirManifests(t *testing.T) {
	withLeader(t, tiering.Options{Twins: narrow(4)}, func(t *testing.T, l *leader) {
		var segments []string
		for i := range 60 {
			l.start = meta.Offset(max(0, i-10) * 8)
			segments = append(segments, l.archive(1, 4)...)
		}
		l.collect()
		l.wantSegments(segments[49:]...)
		all := l.keys("manifests/")
		if manifests := slices.DeleteFunc(slices.Clone(all), isIndex); len(manifests) != 2 || len(all) > 2+6 {
			t.Fatalf("objects = %q, want 2 manifests and at most 6 index objects", all)
		}
		l.restart()
		l.wantReadable()
	})
}
