package tiering

import (
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// moveToSegment moves the oldest packed records into a segment.
func (w *packedShard) moveToSegment() meta.SegmentRef {
	w.t.Helper()
	ref, inputs, err := w.s.UploadUnpacked(w.t.Context(), w.manifest, w.epoch, Retention{})
	w.check(err)
	m := w.mark(&ref)
	m.payload.End, m.payload.Inputs, m.payload.Compaction = m.payload.Start, inputs, &entry.Compaction{Goal: ref.NextOffset}
	step, err := w.s.Next(w.t.Context(), w.shard, w.manifest, m.head, &m.payload, w.vector)
	w.check(err)
	w.check(w.s.PutManifest(w.t.Context(), step))
	w.manifest = step.Manifest
	return ref
}

// wantUnrepairable checks which offsets of the shard's only damaged range a repair would give up.
func (w *packedShard) wantUnrepairable(want ...OffsetRange) {
	w.t.Helper()
	w.restart()
	v := NewSalvager(w.s)
	defer v.Close()
	w.check(v.SearchAllPacks(w.t.Context(), w.shard))
	audit, err := v.Store().Auditor().CheckManifest(w.t.Context(), w.manifest, Inheritance{})
	w.check(err)
	all, err := v.FindDamage(w.t.Context(), w.manifest, audit, 0, OffsetRange{})
	if w.check(err); len(all) != 1 || !slices.Equal(all[0].Lost, want) {
		w.t.Errorf("damage = %+v, want one range that has lost %v", all, want)
	}
}

func TestASegmentIsRepairedFromSlicesAndAnInputTogether(t *testing.T) {
	w := newPackedShard(t)
	w.width = 2
	w.share(2)
	w.segmentsOf(3)
	ref := w.moveToSegment()
	if ref.NextOffset != 8 {
		t.Fatalf("the segment ends at offset %d, want it to include the next one, which ends at 8", ref.NextOffset)
	}
	w.remove(ref.Key)
	w.wantUnrepairable()
}

// Rows: K2
func TestLeftoverSlicesBringNoDeletedKeyBack(t *testing.T) {
	w := newPackedShard(t)
	w.share(2)
	nulls := w.segmentsOf(1)
	values := w.moveToSegment()
	compacted := w.compact([]meta.SegmentRef{values}, 3)
	w.compact(nulls, 6, 7)
	w.remove(values.Key, nulls[0].Key, compacted.Key)
	w.wantUnrepairable(OffsetRange{0, 4})
	w.manifest.Compaction = &entry.Compaction{Goal: w.next} // A repair leaves this state.
	w.wantUnrepairable(OffsetRange{0, 4})
}

func TestSlicesRepairASegmentAfterItsFirstCompaction(t *testing.T) {
	w := newPackedShard(t)
	w.share(2)
	values := w.moveToSegment()
	compacted := w.compact([]meta.SegmentRef{values}, 3)
	w.remove(values.Key, compacted.Key)
	w.wantUnrepairable()
}
