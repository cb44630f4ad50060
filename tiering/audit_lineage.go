package tiering

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// An earlier lineage may have gone on with other records at the same offsets. Its segments stay in the
// bucket, and must never stand in for those of the shard's own history.

// restoredOf returns the offset from which a restore is known to have discarded a lineage's records.
func (a *auditor) restoredOf(lineage meta.Lineage) meta.Offset {
	limit := meta.MaxOffset
	for at := a.m.Lineage; at.Generation() > lineage.Generation(); {
		for i := range a.entries {
			if e := &a.entries[i]; e.Lineage.Generation() == at.Generation() {
				limit = min(limit, e.FirstOffset)
			}
		}
		parent, _, found := pack.Origin(a.entries, meta.NewLineage(at.Generation(), 0))
		if !found || parent.Lineage.Generation() >= at.Generation() {
			break
		}
		if parent.Lineage.Generation() < lineage.Generation() {
			return 0
		}
		at = parent.Lineage
	}
	return limit
}

// continues reports whether the shard's history is proven to have a lineage's records up to an offset.
func (a *auditor) continues(lineage meta.Lineage, next meta.Offset) bool {
	for at := a.m.Lineage; at >= lineage; {
		if at == lineage {
			return true
		}
		parent, origin, found := pack.Origin(a.entries, at)
		if !found || parent.Lineage >= at || origin < next {
			break
		}
		at = parent.Lineage
	}
	return a.base.Lineage == lineage && next <= a.base.Next || slices.ContainsFunc(a.Segments, func(ref meta.SegmentRef) bool {
		k, _ := ParseSegmentKey(ref.Key)
		return k.Lineage == lineage && next <= ref.NextOffset
	})
}
