package tiering

import (
	"context"
	"iter"
	"reflect"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

func (w *world) allSegments(m *Manifest) (refs []meta.SegmentRef) {
	w.t.Helper()
	for ref, err := range w.s.Segments(w.t.Context(), m, 0) {
		if err != nil {
			w.t.Fatal(err)
		}
		refs = append(refs, ref)
	}
	return refs
}

func (w *world) removeKeys(keys ...string) {
	w.t.Helper()
	if err := w.b.Delete(w.t.Context(), keys); err != nil {
		w.t.Fatal(err)
	}
}

func TestALostIndexObjectIsRebuiltFromItsSegments(t *testing.T) {
	w := newWorld(t)
	w.width = 4
	for range 10 {
		w.append(1)
		w.archive()
	}
	refs := w.allSegments(w.manifest)
	w.removeKeys(w.manifest.Older[0].Key, refs[0].Key, refs[2].Key)
	a, err := w.s.Auditor().CheckManifest(t.Context(), w.manifest, Inheritance{})
	if err != nil {
		t.Fatal(err)
	}
	if want := []OffsetRange{{0, 2}, {4, 6}}; !a.Relisted || !slices.Equal(a.Lost(0), want) {
		t.Errorf("audit: relisted %v, lost %v; want true and %v", a.Relisted, a.Lost(0), want)
	}
	if _, err := w.s.Mender().RebuildManifest(t.Context(), w.manifest, a); err != nil {
		t.Fatal(err)
	}
	m, err := w.s.LoadManifest(t.Context(), w.shard, w.manifest.ID())
	if err != nil {
		t.Fatal(err)
	}
	got := w.allSegments(m)
	if len(got) != len(refs) || got[1] != refs[1] || !slices.Equal(got[3:], refs[3:]) {
		t.Errorf("rebuilt segments = %+v, want the intact ones of %+v", got, refs)
	}
}

func TestALostManifestOfManySegmentsIsRebuilt(t *testing.T) {
	w := newWorld(t)
	var refs []meta.SegmentRef
	for range 2*width + 3 {
		w.append(1)
		ref := w.upload()
		w.mark(&ref)
		refs = append(refs, ref)
	}
	outline := &Manifest{Shard: w.shard, Lineage: w.lin, Mark: w.lsn(), Epoch: w.epoch, Level: 1, ArchivedEnd: w.archivedEnd(), NextOffset: w.next, Vector: w.vector}
	a, err := w.s.Auditor().CheckSegments(t.Context(), outline, Inheritance{})
	if err != nil {
		t.Fatal(err)
	}
	m, err := w.s.Mender().RebuildManifest(t.Context(), outline, a)
	if err != nil {
		t.Fatal(err)
	}
	if got := w.allSegments(m); len(m.Older) != 2 || !slices.Equal(got, refs) {
		t.Errorf("rebuilt %d segments with %d index objects, want the %d uploaded ones with 2", len(got), len(m.Older), len(refs))
	}
}

// emptyListings is a bucket whose listings omit every key.
type emptyListings struct{ bucket.Bucket }

func (emptyListings) List(context.Context, string, string) iter.Seq2[bucket.Info, error] {
	return func(func(bucket.Info, error) bool) {}
}

func TestAuditDoesNotTrustWhatAListingOmits(t *testing.T) {
	w := newWorld(t)
	w.append(3)
	w.archive()
	w.s.bucket = emptyListings{w.b}
	if a, err := w.s.Auditor().CheckManifest(t.Context(), w.manifest, Inheritance{}); err != nil || len(a.Lost(0)) > 0 {
		t.Errorf("audit = %+v, %v; want nothing lost", a, err)
	}
}

func TestBestCoverPrefersMoreRecordsAndThenFewerObjects(t *testing.T) {
	for _, tc := range []struct{ found, want []OffsetRange }{
		{},
		{found: []OffsetRange{{0, 2}, {2, 4}, {0, 4}, {4, 6}}, want: []OffsetRange{{0, 4}, {4, 6}}}, // a merge and its inputs
		{found: []OffsetRange{{0, 3}, {0, 2}, {2, 6}}, want: []OffsetRange{{0, 2}, {2, 6}}},         // the upload of a deposed leader
		{found: []OffsetRange{{6, 8}, {0, 2}}, want: []OffsetRange{{0, 2}, {6, 8}}},
	} {
		var refs []meta.SegmentRef
		for _, r := range tc.found {
			refs = append(refs, meta.SegmentRef{FirstOffset: r.First, NextOffset: r.Next})
		}
		var got []OffsetRange
		for _, ref := range generations(nil).bestCover(refs, 0) {
			got = append(got, OffsetRange{ref.FirstOffset, ref.NextOffset})
		}
		if !reflect.DeepEqual(got, tc.want) {
			t.Errorf("cover of %v = %v, want %v", tc.found, got, tc.want)
		}
	}
}
