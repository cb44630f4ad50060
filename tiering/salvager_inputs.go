package tiering

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// rescueCompacted takes the damaged ranges of a compacted shard from the inputs of their compaction. Inputs have
// values that were deleted since, so all must come from one earlier manifest, which has the null values too.
// Garbage collection keeps that manifest for as long as the inputs.
func (v *Salvager) rescueCompacted(ctx context.Context, m *Manifest, a *Audit, list []stretch, all []Damage) error {
	for len(all) > 0 && all[len(all)-1].First >= m.compactionGoal() {
		all = all[:len(all)-1]
	}
	if !slices.ContainsFunc(all, func(d Damage) bool { return len(d.Lost) > 0 }) {
		return nil
	}
	later := slices.DeleteFunc(slices.Clone(list), func(s stretch) bool {
		return s.damaged || s.segment == nil || s.First < all[0].Next || s.First >= m.compactionGoal()
	})
	keys, _, err := v.s.listKeys(ctx, manifestPrefix(m.Shard), "", 0)
	if err != nil {
		return err
	}
	for _, key := range slices.Backward(keys) {
		o, ok := parseObjectKey(key)
		if !ok || o.kind != GarbageManifest || !older(o.since, m.ID()) {
			continue
		}
		done := false
		earlier, err := v.s.LoadStored(ctx, m.Shard, o.since)
		// Another lineage may have gone on with compactions of its own.
		if err == nil && (earlier.Lineage == m.Lineage || earlier.Compaction == nil && a.auditor.continues(earlier.Lineage, earlier.NextOffset)) {
			done, err = v.rescueFrom(ctx, earlier, later, all)
		}
		if done || err != nil && !missingOrCorrupt(err) {
			return err
		}
	}
	return nil
}

// rescueFrom gives all damaged ranges the blocks of an earlier manifest, or changes nothing and returns false.
func (v *Salvager) rescueFrom(ctx context.Context, earlier *Manifest, later []stretch, all []Damage) (bool, error) {
	if kept, err := v.keepsDeletes(ctx, earlier, later); !kept {
		return false, err
	}
	rescued := slices.Clone(all)
	for i := range rescued {
		d := &rescued[i]
		candidates, err := v.inputBlocks(ctx, earlier, d)
		if err == nil {
			d.blocks, d.Lost, err = cover(ctx, candidates, d.OffsetRange, v.s)
		}
		if err != nil || len(d.Lost) > 0 {
			return false, err
		}
	}
	copy(all, rescued)
	return true, nil
}

// inputBlocks returns the blocks that a manifest has for a damaged range, or none if it names a damaged segment.
func (v *Salvager) inputBlocks(ctx context.Context, earlier *Manifest, d *Damage) (all []rescuedBlock, _ error) {
	for _, r := range clipPacked(earlier.Packed, d.First, d.Next) {
		entries, err := v.s.Slices(ctx, earlier.Shard)
		if err != nil {
			return nil, err
		}
		all = append(all, sliceBlocks(slices.Concat(entries, v.spare), r)...)
	}
	for ref, err := range v.s.Segments(ctx, earlier, d.First) {
		if err != nil || ref.FirstOffset >= d.Next {
			return all, err
		}
		if slices.ContainsFunc(d.own, func(s stretch) bool { return s.key() == ref.Key }) {
			return nil, nil
		}
		blocks, err := v.segmentBlocks(ctx, &ref)
		if err != nil {
			return nil, err
		}
		all = append(all, blocks...)
	}
	return all, nil
}

// keepsDeletes reports whether segments are certain to have every null value that deletes a value of an earlier
// manifest. Those lie above its clean offset, so only a pass that began after that manifest can have removed one.
func (v *Salvager) keepsDeletes(ctx context.Context, earlier *Manifest, later []stretch) (bool, error) {
	var clean meta.Offset
	if earlier.Compaction != nil {
		clean = earlier.Compaction.Clean
	}
	for _, s := range later {
		if s.Next <= clean {
			continue
		}
		x, err := v.s.index(ctx, s.segment)
		if err != nil || x.Compaction != nil && older(earlier.ID(), ManifestID{x.Lineage, x.Compaction.Mark}) {
			return false, err
		}
	}
	return true, nil
}
