package tiering

import (
	"context"
	"iter"
	"strings"
	"testing"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// partialListing leaves the keys that contain a string out of its listings.
type partialListing struct {
	bucket.Bucket
	omit string
}

func (b partialListing) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Info, error] {
	return func(yield func(bucket.Info, error) bool) {
		for info, err := range b.Bucket.List(ctx, prefix, after) {
			if (err != nil || !strings.Contains(info.Key, b.omit)) && !yield(info, err) {
				return
			}
		}
	}
}

// Rows: T7. Deleting what Retired names, and nothing else, leaves exactly what a listing would leave.
func TestT7_RetiredFindsAllGarbageByName(t *testing.T) {
	w := newWorld(t)
	w.width = 3
	var garbage []string
	write := func() {
		parent := w.manifest
		w.write()
		found, err := w.s.Retired(t.Context(), parent, w.manifest)
		if err != nil {
			t.Fatal(err)
		}
		for _, g := range found.Garbage {
			garbage = append(garbage, g.Key)
		}
	}
	w.b.ResetCounts()
	for i := range 60 {
		w.append(2)
		ref := w.upload()
		w.mark(&ref)
		write()
		if run := w.manifest.Segments; i%5 == 0 && len(run) > 1 {
			merged := w.merge(run)
			w.mark(&merged, run...)
			write()
		}
		if i%17 == 16 {
			w.trim(w.start + (w.next-w.start)/2)
			w.mark(nil)
			write()
		}
	}
	if lists := w.b.Count(fault.List); lists != 0 {
		t.Errorf("%d listings, want 0", lists)
	}
	if failed, err := w.s.Remove(t.Context(), garbage); err != nil || len(failed) > 0 {
		t.Fatal(failed, err)
	}
	if a := w.audit(); len(a.faults)+len(a.loose) > 0 {
		t.Errorf("faults %q and leftover objects %q, want none", a.faults, a.loose)
	}
	w.checkAll()
}

func TestMergeOfSmallSegmentsCostsFewRequests(t *testing.T) {
	for name, c := range map[string]struct {
		restart bool
		want    int64
	}{"uploaded by this process": {false, 1}, "after a restart": {true, 8}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			for range 8 {
				w.append(5)
				w.archive()
			}
			if c.restart {
				w.s = w.open()
			}
			w.b.ResetCounts()
			run := w.manifest.Segments
			merged := w.merge(run)
			if got := w.b.Count(fault.Get) + w.b.Count(fault.Load); got != c.want {
				t.Errorf("%d reads, want %d", got, c.want)
			}
			w.mark(&merged, run...)
			w.write()
			w.checkAll()
		})
	}
}
