package tiering

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/varve-io/varve/infra/testkit/golden"
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// compact replaces segments by one that holds only the records at the given offsets.
func (w *world) compact(inputs []meta.SegmentRef, offsets ...meta.Offset) meta.SegmentRef {
	w.t.Helper()
	var entries []entry.Entry
	for _, o := range offsets {
		e := w.log[slices.IndexFunc(w.log, func(e entry.Entry) bool { return e.Kind == entry.Batch && e.Offset+2 > o })]
		e.Offset, e.Payload = o, kafka(o, 1, 239, 0)
		entries = append(entries, e)
	}
	ref, err := w.s.UploadCompacted(w.t.Context(), w.manifest, Compacted{Inputs: inputs, Epoch: w.epoch, Horizon: w.next, Entries: walk(entries)})
	if err != nil {
		w.t.Fatal(err)
	}
	m := w.mark(&ref, inputs...)
	m.payload.Compaction = &entry.Compaction{Clean: w.next, Goal: w.next, Records: 3, Last: w.next, Deletes: []entry.Deletes{{Below: 1, Since: 5}}}
	load := func(ref *IndexRef) (*indexObject, error) { return w.s.list(w.t.Context(), ref) }
	step, err := nextWith(w.shard, w.manifest, m.head, &m.payload, w.vector, cmp.Or(w.width, width), load)
	if err == nil {
		err = w.s.PutManifest(w.t.Context(), step)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.manifest = step.Manifest
	return ref
}

// segmentsOf archives n segments of four records each and returns them.
func (w *world) segmentsOf(n int) (refs []meta.SegmentRef) {
	for range n {
		w.append(2)
		w.archive()
		refs = append(refs, *w.marks[len(w.marks)-1].payload.Segment)
	}
	return refs
}

func (w *world) wantOffsets(m *Manifest, from meta.Offset, want ...meta.Offset) {
	w.t.Helper()
	r := w.s.NewReader(m, w.refetch)
	defer r.Close()
	entries, err := readAll(w.t.Context(), r, from, 700)
	var got []meta.Offset
	for _, e := range entries {
		next, _ := segment.NextOffset(&e)
		for o := max(e.Offset, from); o < next; o++ {
			got = append(got, o)
		}
	}
	if err != nil || !slices.Equal(got, want) {
		w.t.Fatalf("offsets from %d = %v (error %v), want %v", from, got, err, want)
	}
}

// Rows: K3
func TestGapsAreReadFromEveryOffset(t *testing.T) {
	w := newWorld(t)
	refs := w.segmentsOf(6)
	w.compact(refs[:2], 2, 3, 4, 6)
	w.compact(refs[2:3])
	w.compact(refs[4:], 17, 18, 19, 20, 21)
	all := []meta.Offset{2, 3, 4, 6, 12, 13, 14, 15, 17, 18, 19, 20, 21}
	for from := range w.next {
		at, _ := slices.BinarySearch(all, from)
		w.wantOffsets(w.manifest, from, all[at:]...)
		spans, err := w.s.LocateAll(t.Context(), w.manifest, from, 1<<20)
		if err != nil || (len(spans) == 0) != (from > 21) || len(spans) > 0 && spans[0].Gaps != (from < 12 || from > 15) {
			t.Errorf("spans from offset %d = %+v (error %v), want gaps in the first unless it is read from an uncompacted segment", from, spans, err)
		}
	}
	for n := range len(all) + 2 {
		at, err := w.s.FindLast(t.Context(), w.manifest, w.next, uint64(n))
		if first, _ := slices.BinarySearch(all, at); err != nil || len(all)-first != min(n, len(all)) {
			t.Errorf("the last %d records begin at offset %d (error %v), from which there are %d", n, at, err, len(all)-first)
		}
	}
	for time, want := range map[meta.Micros]meta.Offset{1002: 2, 1004: 6, 1006: 12, 1012: 24} {
		if at, found, err := w.reader().FindTime(t.Context(), time); err != nil || !found || at != want {
			t.Errorf("time %d is at offset %d (found %t, error %v), want %d", time, at, found, err, want)
		}
	}
	step, err := w.s.Transplant(t.Context(), w.manifest, Transplant{To: shardNamed("copy", 99), Lineage: meta.NewLineage(2, 0)})
	if err != nil {
		t.Fatal(err)
	}
	w.wantOffsets(step.Manifest, 0, all...)
}

// Rows: K3
func TestARecordMissingFromAnUncompactedSegmentIsAnError(t *testing.T) {
	w := newWorld(t)
	w.append(1)
	w.next += 2
	w.append(1)
	w.archive()
	if _, err := readAll(t.Context(), w.reader(), 0, 1<<20); !errors.Is(err, meta.ErrCorrupt) || !strings.Contains(err.Error(), "offsets 2 to 3 are missing") {
		t.Errorf("error = %v, want that offsets 2 to 3 are missing", err)
	}
	var last error
	for _, last = range w.s.Entries(t.Context(), &w.manifest.Segments[0]) {
	}
	if !errors.Is(last, meta.ErrCorrupt) {
		t.Errorf("as an input of compaction: error = %v, want corruption", last)
	}
}

// Rows: K3, K5
func TestCompactionReachesSegmentsInIndexObjects(t *testing.T) {
	w := newWorld(t)
	w.width = 2
	w.segmentsOf(9)
	lists, err := w.s.SegmentLists(t.Context(), w.manifest)
	if err != nil || len(lists) != 5 || w.manifest.Older[0].Depth != 2 {
		t.Fatalf("%d lists (error %v), want 5 in a tree of depth 2", len(lists), err)
	}
	for _, list := range lists {
		w.compact(list, list[0].FirstOffset+1)
	}
	w.segmentsOf(1)
	w.sweep()
	w.sweep()
	w.s = w.open()
	w.wantOffsets(w.manifest, 0, 1, 9, 17, 25, 33, 36, 37, 38, 39)
	if keys := w.keys(streamFolder); len(keys) != 6 {
		t.Errorf("the bucket has %d segments, want 6", len(keys))
	}
	report, err := Fsck(t.Context(), w.objects(), FsckOptions{Dir: t.TempDir()})
	if err != nil || len(report.Findings) > 0 {
		t.Errorf("fsck found %v (error %v), want nothing", report.Findings, err)
	}
}

// The inputs and an earlier output are still in the bucket, as they are when a snapshot keeps them.
func TestARebuiltManifestNamesTheNewestCompaction(t *testing.T) {
	w := newWorld(t)
	refs := w.segmentsOf(2)
	w.lin++
	refs = append(refs, w.segmentsOf(1)...)
	for out, i := refs[0], 0; i < 4; i++ {
		out = w.compact([]meta.SegmentRef{out}, []meta.Offset{0, 1, 2, 3}[i:]...)
	}
	outline := *w.manifest
	outline.Compaction = nil
	audit, err := w.s.Auditor().CheckSegments(t.Context(), &outline, Inheritance{})
	if err != nil {
		t.Fatal(err)
	}
	m, err := w.s.Mender().RebuildManifest(t.Context(), &outline, audit)
	if err != nil || !reflect.DeepEqual(m.Compaction, &entry.Compaction{Goal: 4}) {
		t.Fatalf("rebuilt manifest = %+v (error %v), want a goal of 4 and nothing clean", m, err)
	}
	w.wantOffsets(m, 0, 3, 4, 5, 6, 7, 8, 9, 10, 11)
}

func TestCompactionMatchesItsGoldenFiles(t *testing.T) {
	w := newWorld(t)
	ref := w.compact(w.segmentsOf(2), 2, 3, 6)
	object := golden.File(t, 6, "compacted-segment.hex", w.objects()[ref.Key])
	if report, err := segment.Inspect(strings.NewReader(string(object)), ref.Size); err != nil || len(report.Faults) > 0 || report.Records != 3 {
		t.Errorf("report = %+v (error %v), want 3 records and no fault", report, err)
	}
	m, err := DecodeManifest(golden.File(t, 6, "compacted-manifest.json", w.objects()[w.manifest.Key()]))
	if err != nil || !reflect.DeepEqual(m, w.manifest) {
		t.Errorf("manifest = %+v (error %v), want %+v", m, err, w.manifest)
	}
	want := w.marks[len(w.marks)-1].payload
	for _, name := range []string{"compaction-mark.hex", "compaction-state-mark.hex"} {
		b := golden.File(t, 6, name, want.Encode())
		if got, err := entry.DecodeMark(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s = %+v (error %v), want %+v", name, got, err, want)
		}
		for n := range len(b) {
			if _, err := entry.DecodeMark(b[:n]); !errors.Is(err, meta.ErrCorrupt) {
				t.Errorf("the first %d bytes of %s: error = %v, want corruption", n, name, err)
			}
		}
		want.Segment, want.Inputs = nil, nil
	}
}

// Format level 2 could write a compacted segment without an index of create times.
func TestTheCompactionOfLevel2IsRead(t *testing.T) {
	object := golden.File(t, 2, "compacted-segment.hex", nil)
	report, err := segment.Inspect(strings.NewReader(string(object)), int64(len(object)))
	if err != nil || len(report.Faults) > 0 || report.Records != 3 {
		t.Errorf("report = %+v (error %v), want 3 records and no fault", report, err)
	}
	m, err := DecodeManifest(golden.File(t, 2, "compacted-manifest.json", nil))
	if err != nil || m.Compaction == nil || m.Compaction.Records != 3 {
		t.Errorf("manifest = %+v (error %v), want a compaction of 3 records", m, err)
	}
	for _, name := range []string{"compaction-mark.hex", "compaction-state-mark.hex"} {
		stored := golden.File(t, 2, name, nil)
		mark, err := entry.DecodeMark(stored)
		if err != nil || !slices.Equal(mark.Encode(), stored) {
			t.Errorf("%s = %+v (error %v), want a mark that encodes to the same bytes", name, mark, err)
		}
	}
}

// A snapshot's manifest shares index objects with the newest manifest, and with the one before it.
func TestFsckFollowsTheIndexObjectsOfASnapshot(t *testing.T) {
	w := newWorld(t)
	w.width = 2
	refs := w.segmentsOf(7)
	pins := []Pin{{w.shard, w.manifest.ID()}}
	snap := &Snapshot{ID: meta.SnapshotID{Generation: 1, Number: 1}, Cluster: cluster}
	if err := cmp.Or(w.s.Snapshots().PutPart(t.Context(), snap, []byte("rows, sum!"), "a/a/"), w.s.Snapshots().Put(t.Context(), snap)); err != nil {
		t.Fatal(err)
	}
	w.compact(refs[:2], 1)
	o := w.objects()
	check := func() *FsckReport {
		t.Helper()
		report, err := Fsck(t.Context(), o, FsckOptions{Dir: t.TempDir(), Pins: func([]byte) ([]Pin, error) { return pins, nil }})
		if err != nil {
			t.Fatal(err)
		}
		return report
	}
	if r := check(); len(r.Findings) > 0 || slices.Contains(r.Loose, refs[0].Key) {
		t.Errorf("fsck found %v and the unused objects %q, want no fault and nothing of the snapshot", r.Findings, r.Loose)
	}
	delete(o, refs[0].Key)
	if r := check(); len(r.Findings) != 1 || r.Findings[0].Fault != FaultMissing || r.Findings[0].Key != refs[0].Key {
		t.Errorf("fsck found %v, want only that the snapshot's segment %s is missing", r.Findings, refs[0].Key)
	}
}
