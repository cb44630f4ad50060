package tiering

import (
	"context"
	"math"
	"slices"

	"github.com/varve-io/varve/meta"
)

// An earlier lineage may have gone on with other records at the same offsets. Its segments stay in the
// bucket, and must never stand in for those of the shard's own history.

// restoredOf returns the offset from which a restore is known to have discarded a lineage's records.
func (a *auditRun) restoredOf(lineage meta.Lineage) meta.Offset {
	limit := a.timeline.Bound(lineage)
	for i := range a.entries {
		if own := a.m.Lineage.Generation(); own > lineage.Generation() && own == a.entries[i].Lineage.Generation() {
			limit = min(limit, a.entries[i].FirstOffset)
		}
	}
	return limit
}

// continues reports whether the shard's history is proven to have a lineage's records up to an offset.
func (a *auditRun) continues(lineage meta.Lineage, next meta.Offset) bool {
	if f, known := a.timeline.Find(lineage); lineage == a.m.Lineage || known && !f.Discarded && next <= f.Next {
		return true
	}
	return a.base.Lineage == lineage && next <= a.base.Next || slices.ContainsFunc(a.Segments, func(ref meta.SegmentRef) bool {
		k, _ := ParseSegmentKey(ref.Key)
		return k.Lineage == lineage && next <= ref.NextOffset
	})
}

// firstAppended returns the LSN at which a lineage's oldest segment begins, or the highest LSN. A compacted
// segment does not count, because it may hold the records of an earlier lineage. The objects are newest first.
func (v *Salvager) firstAppended(ctx context.Context, lineage meta.Lineage, objects []objectKey) (meta.LSN, error) {
	for _, o := range slices.Backward(objects) {
		if o.kind != GarbageSegment || o.since.Lineage != lineage {
			continue
		}
		if _, compaction, err := v.s.auditor.describe(ctx, o.key); err != nil && !missingOrCorrupt(err) {
			return 0, err
		} else if compaction == nil {
			return o.since.Mark, nil
		}
	}
	return math.MaxInt64, nil
}
