package tiering

import (
	"cmp"
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// missingSlices returns the offsets of packed ranges that no existing pack holds. Key names the first
// pack that was found missing, or the folder of the packs if no directory lists those offsets.
func (a *Auditor) missingSlices(ctx context.Context, shard meta.ShardID, ranges []PackedRange) (lost []OffsetRange, key string, err error) {
	exists := map[pack.Key]bool{}
	for again := len(ranges) > 0; again; {
		// A pack that is missing may have been rewritten, so each pass begins with a fresh view.
		entries, err := a.s.packs.Slices(ctx, shard)
		if err != nil {
			return nil, "", err
		}
		for i := range entries {
			if present, asked := exists[entries[i].Pack]; asked && !present {
				entries[i].NextOffset = entries[i].FirstOffset // The entry may still link two lineages.
			}
		}
		var unknown []pack.Key
		lost = nil
		for _, r := range ranges {
			for _, x := range pack.Resolve(entries, r.Lineage, r.First, r.Next) {
				if _, asked := exists[x.Pack]; !asked {
					unknown, exists[x.Pack] = append(unknown, x.Pack), true
				}
			}
			for _, gap := range plan.Gaps(entries, r.Lineage, plan.Range{First: r.First, Next: r.Next}) {
				lost = append(lost, OffsetRange{gap.First, gap.Next})
			}
		}
		gone, err := a.s.packs.MissingPacks(ctx, unknown)
		if err != nil {
			return nil, "", err
		}
		for _, k := range gone {
			exists[k], key = false, cmp.Or(key, k.String())
		}
		again = len(gone) > 0
	}
	if len(lost) == 0 {
		return nil, "", nil
	}
	return lost, cmp.Or(key, pack.Folder), a.s.packs.CheckUploadsReadable(ctx)
}

// unlisted returns the parts of [first, next) that are neither among the manifest's packed ranges
// nor in a slice, and the parts that only slices account for.
func (a *auditRun) unlisted(first, next meta.Offset) (gaps []plan.Range, found []PackedRange) {
	search := func(end meta.Offset) {
		for _, x := range pack.Resolve(a.entries, a.m.Lineage, first, end) {
			found = append(found, PackedRange{a.m.Lineage, x.First, x.Next})
		}
		if first < end {
			gaps = append(gaps, plan.Gaps(a.entries, a.m.Lineage, plan.Range{First: first, Next: end})...)
		}
	}
	for _, r := range clipPacked(a.m.Packed, first, next) {
		search(r.First)
		first = r.Next
	}
	search(next)
	return gaps, joinPacked(found)
}
