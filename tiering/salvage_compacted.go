package tiering

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// begins returns the first LSN that each lineage but the oldest is known to have appended. A
// compacted segment does not count, because it may hold the records of an earlier lineage.
func (a *auditRun) begins(ctx context.Context, written map[meta.Lineage][]SegmentKey) (map[meta.Lineage]meta.LSN, error) {
	begins := map[meta.Lineage]meta.LSN{}
	for i, lineage := range slices.Sorted(maps.Keys(written)) {
		if i == 0 {
			continue
		}
		keys := written[lineage]
		slices.SortFunc(keys, func(x, y SegmentKey) int { return cmp.Compare(x.Base, y.Base) })
		for _, k := range keys {
			_, compaction, err := a.auditor.describe(ctx, k.String())
			if err != nil && !missingOrCorrupt(err) {
				return nil, err
			}
			if compaction == nil {
				begins[lineage] = k.Base
				break
			}
		}
	}
	return begins, nil
}

// generations numbers compacted segments by key, from 1 and in the order of their compactions.
type generations map[string]int

func (a *Audit) generations(refs []meta.SegmentRef) generations {
	read := map[string]ManifestID{} // the manifest that each segment was made from
	for _, ref := range refs {
		if k, err := ParseSegmentKey(ref.Key); err == nil && a.compactions[ref.Key] != nil {
			read[ref.Key] = ManifestID{k.Lineage, a.compactions[ref.Key].Mark}
		}
	}
	numbers := generations{}
	for i, key := range slices.SortedFunc(maps.Keys(read), func(x, y string) int {
		return cmp.Or(cmp.Compare(read[x].Lineage, read[y].Lineage), cmp.Compare(read[x].Mark, read[y].Mark), cmp.Compare(x, y))
	}) {
		numbers[key] = i + 1
	}
	return numbers
}

// compactionOf returns the compaction state of a manifest whose segments were found by a listing.
// They may be of different generations, so nothing counts as clean.
func (a *Audit) compactionOf(old *Manifest) *entry.Compaction {
	goal := old.compactionGoal()
	for _, ref := range a.Segments {
		if a.compactions[ref.Key] != nil {
			goal = max(goal, ref.NextOffset)
		}
	}
	if goal == 0 {
		return nil
	}
	return &entry.Compaction{Goal: goal}
}
