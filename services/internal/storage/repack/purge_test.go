package repack

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/pack"
)

func value(g prometheus.Gauge) float64 {
	var m dto.Metric
	_ = g.Write(&m) // A gauge never fails.
	return m.GetGauge().GetValue()
}

func (w *world) wantNotes(n int, when string) {
	w.Helper()
	if got := w.notes(); len(got) != n {
		w.Errorf("notes %s = %+v, want %d", when, got, n)
	}
}

// Rows: S12
func TestAPurgeStartsARoundAndEndsWithItsDeletes(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		w.archive(2, a, b)
		p := w.start()
		p.run()
		time.Sleep(2 * time.Minute)
		w.delete(b, true)
		time.Sleep(p.opts.Store.Grace() - time.Second)
		w.wantNotes(1, "while the old packs exist")
		time.Sleep(10 * time.Second)
		w.wantErased(b)
		w.wantNotes(0, "after the deletes")
		w.checkAll()
	})
}

// Rows: S12
func TestADeletedStreamLeavesLargePacksWithinADay(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		w.archive(1, a, b, w.create("c"), w.create("d"))
		p := w.start()
		p.opts.Limits.SliceBytes = 1 // Every pack counts as large.
		p.run()
		time.Sleep(time.Minute)
		w.delete(b, false)
		if time.Sleep(6 * time.Hour); len(w.holding(b.marker())) == 0 {
			w.Fatal("a large pack was rewritten at once for a delete without --purge")
		}
		time.Sleep(8 * time.Hour)
		w.wantErased(b)
		w.wantNotes(0, "after 14 hours")
		p.wantProblem("")
		w.checkAll()
	})
}

// Rows: S12
func TestNothingIsRemovedBeforeTheTombstoneIsInTheBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		a := w.create("a")
		w.archive(2, a)
		_, err := w.catalog.Streams().Delete(w.Context(), a.id.Stream, 0)
		w.must(err)
		p := w.start()
		allow := p.faults.Inject(fault.Fault{Op: fault.Put, Key: "tombstones/", Before: bucket.ErrDenied, Times: -1})
		p.converge()
		w.check(a)
		allow()
		p.converge()
		if w.wantErased(a); len(w.keys("tombstones/")) != 1 {
			w.Errorf("tombstones = %v, want one", w.keys("tombstones/"))
		}
	})
}

// Rows: S11, S12
func TestPurgeOverridesASnapshotForGood(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		w.archive(2, a, b)
		duplicate := w.slice(b)
		w.upload(duplicate, w.slice(a))
		w.snapshot(a, b)
		pinnedA, pinnedB := *a, *b
		w.archive(1, a, b)
		w.delete(b, false)
		p := w.start()
		p.run()
		time.Sleep(2 * purgeLimit)
		w.check(a, &pinnedA, &pinnedB)
		if p.wantProblem(""); len(w.holding(b.record(3))) > 0 {
			w.Errorf("the record after the snapshot is still in %v", w.holding(b.record(3)))
		}

		w.must(w.catalog.Purges().MakeWhole(w.Context(), b.id.Stream))
		time.Sleep(2 * time.Minute)
		w.wantErased(b)
		w.upload(duplicate, w.slice(a))
		time.Sleep(2 * interval)
		w.wantErased(b)
		w.check(a, &pinnedA)
		p.wantProblem("")

		w.wantNotes(1, "while the snapshot names the stream")
		w.dropSnapshots()
		time.Sleep(2 * interval)
		w.wantNotes(0, "after the snapshot")
	})
}

// Rows: S9, S12. Duplicates arrive after their slices were joined, trimmed or purged.
func TestLateDuplicates(t *testing.T) {
	for name, arrive := range map[string]func(w *world, key pack.Key, data []byte, content []*pack.Slice){
		"under a new key":       func(w *world, _ pack.Key, _ []byte, content []*pack.Slice) { w.upload(content...) },
		"under the deleted key": func(w *world, key pack.Key, data []byte, _ []*pack.Slice) { w.put(key.String(), data) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				joined, trimmed, purged := w.create("joined"), w.create("trimmed"), w.create("purged")
				content := []*pack.Slice{w.slice(joined), w.slice(trimmed), w.slice(purged)}
				first := w.upload(content...).Key
				data := w.load(first.String())
				trimmed.start = 1
				w.archive(7, joined, trimmed, purged)
				w.delete(purged, true)
				recreated := w.create("purged")
				w.archive(1, recreated)
				p := w.start()
				p.run()
				for range 2 { // The root still lists the key for deletion the first time, and has forgotten it the second.
					time.Sleep(2 * interval)
					w.wantErased(purged)
					w.wantNotes(0, "before the duplicate")
					arrive(w, first, data, content)
					w.checkAll()
					time.Sleep(2 * interval)
					w.wantErased(purged)
					if found := w.holding(trimmed.record(0)); len(found) > 0 {
						w.Errorf("the trimmed record is back in %v", found)
					}
					w.checkAll()
					w.wantTidy()
					w.archive(1, recreated)
				}
				p.wantProblem("")
			})
		})
	}
}

// Rows: S12, S14
func TestAPurgeThatCannotFinishSaysWhy(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b, c := w.create("a"), w.create("b"), w.create("c")
		bad := w.archive(1, a, b)[0]
		w.archive(1, a, c)
		w.flip(bad.Key.String(), inText(a.record(0)))
		w.delete(b, true)
		w.delete(c, true)
		p := w.start()
		p.run()
		time.Sleep(interval)
		w.wantErased(c)
		p.wantProblem("logs/b); one of them has a damaged slice of another stream")
		w.wantNotes(1, "while the damaged pack is kept")
		w.delete(a, false) // as the alarm advises
		time.Sleep(2 * interval)
		w.wantErased(b)
		p.wantProblem("")
	})
}

func TestAnOverduePurgeRaisesAnAlarm(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := w.create("a"), w.create("b")
		w.archive(1, a, b)
		_, err := w.catalog.Snapshots().Begin(w.Context(), "a", 1, false)
		w.must(err)
		w.delete(b, true)
		p := w.start()
		p.run()
		time.Sleep(wholePurgeLimit - time.Minute)
		p.wantProblem("")
		time.Sleep(2 * interval)
		p.wantProblem("packs may still hold records of deleted streams (1, such as logs/b)")
		w.dropSnapshots()
		time.Sleep(2 * interval)
		p.wantProblem("")
		w.wantErased(b)
	})
}
