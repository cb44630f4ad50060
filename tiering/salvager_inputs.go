package tiering

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/segment"
)

// The inputs of a compaction have values that were deleted since. A repair therefore takes them from one version of
// the shard: an earlier manifest, followed by the later records as they were appended. A version has the null value
// of each of its deleted values. Where the shard may have dropped those null values, the repair reads them from the
// version and applies them. Their segments were replaced after the inputs, so their grace ends later.

// Inputs is what a salvager needs to know in order to use the inputs of compactions.
type Inputs struct {
	// ApplyDeletes returns the batches of values without the records that a committed null value of deletes has
	// deleted. The batches of deletes lie within a range, after those of values. Each sequence can be repeated.
	// If it is nil, inputs are used only while the shard is certain to have those null values.
	ApplyDeletes func(ctx context.Context, values, deletes iter.Seq2[entry.Entry, error], within OffsetRange) (iter.Seq2[entry.Entry, error], error)
}

// inputSearch looks for a version of a shard that has all of its damaged ranges.
type inputSearch struct {
	Inputs
	v       *Salvager
	m       *Manifest
	a       *Audit
	entries []pack.Entry // all slices, including spare ones
	list    []stretch
	damage  []Damage
	unnamed func() ([]meta.SegmentRef, error)
}

// run takes the damaged ranges of a compacted shard from the newest version that has them.
// Garbage collection keeps a manifest for as long as the inputs that it was the last to name.
func (s *inputSearch) run(ctx context.Context) error {
	m := s.m
	for len(s.damage) > 0 && s.damage[len(s.damage)-1].First >= m.compactionGoal() {
		s.damage = s.damage[:len(s.damage)-1]
	}
	if !slices.ContainsFunc(s.damage, func(d Damage) bool { return len(d.Lost) > 0 }) {
		return nil
	}
	s.unnamed = sync.OnceValues(func() ([]meta.SegmentRef, error) { return s.a.unnamed(ctx) })
	keys, _, err := s.v.s.listKeys(ctx, manifestPrefix(m.Shard), "", 0)
	if err != nil {
		return err
	}
	// After these marks, a lineage may have compacted with trims and commits that the shard does not have.
	through := map[meta.Lineage]meta.LSN{m.Parent.Lineage: m.Parent.Mark}
	for _, f := range s.a.run.timeline.Forks {
		if !f.Discarded {
			through[f.Lineage] = max(through[f.Lineage], f.Mark)
		}
	}
	through[m.Lineage] = m.Mark
	for _, key := range slices.Backward(keys) {
		o, ok := parseObjectKey(key)
		if !ok || o.kind != GarbageManifest || !older(o.since, m.ID()) || o.since.Mark > through[o.since.Lineage] {
			continue
		}
		done := false
		earlier, err := s.v.s.LoadStored(ctx, m.Shard, o.since)
		if err == nil {
			parent := earlier.Parent // A timeline has no marks before format level 4.
			through[parent.Lineage] = max(through[parent.Lineage], parent.Mark)
			done, err = s.rescueFrom(ctx, earlier)
		}
		if done || err != nil && !missingOrCorrupt(err) {
			return err
		}
	}
	if _, err := s.rescueFrom(ctx, &Manifest{Shard: m.Shard}); !missingOrCorrupt(err) {
		return err
	}
	return nil
}

// rescueFrom gives all damaged ranges the blocks of a manifest's version, or changes nothing and returns false.
func (s *inputSearch) rescueFrom(ctx context.Context, earlier *Manifest) (_ bool, err error) {
	rescued := slices.Clone(s.damage)
	for i := range rescued {
		d := &rescued[i]
		if d.blocks, err = s.blocks(ctx, earlier, d.OffsetRange); d.blocks == nil {
			return false, err
		}
		d.Lost, d.inputs = nil, s.Inputs
	}
	rewritten, err := s.mayLackDeletes(ctx, earlier)
	if err != nil || len(rewritten) > 0 && s.ApplyDeletes == nil {
		return false, err
	}
	for _, r := range rewritten {
		blocks, err := s.blocks(ctx, earlier, r)
		if blocks == nil {
			return false, err
		}
		for i := range rescued {
			if d := &rescued[i]; d.Next <= r.First {
				d.deletes = append(d.deletes, blocks...)
			}
		}
	}
	copy(s.damage, rescued)
	return true, nil
}

// mayLackDeletes returns the sound ranges after the first damage that may lack a null value that deletes a value of a
// manifest's version. Those lie above its clean offset, so only a pass that began after it can have removed one.
func (s *inputSearch) mayLackDeletes(ctx context.Context, earlier *Manifest) (ranges []OffsetRange, _ error) {
	from := s.damage[0].Next
	if earlier.Compaction != nil {
		from = max(from, earlier.Compaction.Clean)
	}
	s.v.prefetchIndexes(ctx, s.a, s.a.Segments, OffsetRange{from, s.m.compactionGoal()})
	for _, later := range s.list {
		if later.damaged || later.segment == nil || later.Next <= from || later.First >= s.m.compactionGoal() {
			continue
		}
		x, err := s.v.s.index(ctx, later.segment)
		if err != nil {
			return nil, err
		}
		if lacksRecords(x) && older(earlier.ID(), ManifestID{x.Lineage, x.Compaction.Mark}) {
			ranges = append(ranges, OffsetRange{max(later.First, from), later.Next})
		}
	}
	return ranges, nil
}

// blocks returns sound blocks for a range of a manifest's version, or nil unless they cover all of it.
func (s *inputSearch) blocks(ctx context.Context, earlier *Manifest, r OffsetRange) ([]rescuedBlock, error) {
	if earlier.StartOffset > r.First { // A restore has undone a trim, whose records compaction may have removed.
		return nil, nil
	}
	var all []rescuedBlock
	for _, packed := range clipPacked(earlier.Packed, r.First, r.Next) {
		all = append(all, s.v.sliceBlocks(s.entries, packed)...)
	}
	var refs []meta.SegmentRef
	for ref, err := range s.v.s.Segments(ctx, earlier, r.First) {
		if err != nil {
			return nil, err
		}
		if ref.FirstOffset >= r.Next {
			break
		}
		if slices.ContainsFunc(s.list, func(own stretch) bool { return own.damaged && own.key() == ref.Key }) {
			return nil, nil
		}
		refs = append(refs, ref)
	}
	s.v.prefetchIndexes(ctx, s.a, refs, r)
	for _, ref := range refs {
		blocks, err := s.v.segmentBlocks(ctx, &ref)
		if blocks == nil {
			return nil, err
		}
		all = append(all, blocks...)
	}
	if r.Next > earlier.NextOffset {
		blocks, err := s.appended(ctx, OffsetRange{max(r.First, earlier.NextOffset), r.Next})
		if err != nil {
			return nil, err
		}
		all = append(all, blocks...)
	}
	chosen, gaps, err := s.v.cover(ctx, all, r, s.v.s)
	if len(gaps) > 0 {
		return nil, nil
	}
	return chosen, err
}

// appended returns the blocks of a range in all slices and segments from which no record was removed.
func (s *inputSearch) appended(ctx context.Context, r OffsetRange) ([]rescuedBlock, error) {
	others, err := s.unnamed()
	if err != nil {
		return nil, err
	}
	all := s.v.sliceBlocks(s.entries, PackedRange{s.m.Lineage, r.First, r.Next})
	refs := slices.Concat(others, s.a.Segments)
	s.v.prefetchIndexes(ctx, s.a, refs, r)
	for _, ref := range refs {
		x, err := s.v.indexWithin(ctx, s.a, &ref, r)
		if err != nil {
			return nil, err
		}
		if x == nil || lacksRecords(x) {
			continue
		}
		blocks, err := s.v.segmentBlocks(ctx, &ref)
		if err != nil {
			return nil, err
		}
		for _, b := range blocks {
			b.First = max(b.First, r.First)
			all = append(all, b)
		}
	}
	return all, nil
}

// leftoverBlocks returns the blocks that unused slices have for a range, as far as compaction has dropped none of
// their null values. Unlike a version, they may cover only a part of it.
func (v *Salvager) leftoverBlocks(ctx context.Context, m *Manifest, a *Audit, entries []pack.Entry, r OffsetRange) ([]rescuedBlock, error) {
	first := r.First
	if c := m.Compaction; c != nil && c.Records < uint64(c.Clean) {
		first = max(first, c.Clean)
	}
	if first >= r.Next || len(entries) == 0 {
		return nil, nil
	}
	// A repair resets the clean offset, so the segments are checked too.
	v.prefetchIndexes(ctx, a, a.Segments, OffsetRange{first, m.compactionGoal()})
	for i := 0; i < len(a.Segments) && first < r.Next; i++ {
		x, err := v.indexWithin(ctx, a, &a.Segments[i], OffsetRange{first, m.compactionGoal()})
		if err != nil {
			return nil, err
		}
		if x != nil && lacksRecords(x) {
			first = x.NextOffset
		}
	}
	if first >= r.Next {
		return nil, nil
	}
	return v.sliceBlocks(entries, PackedRange{m.Lineage, first, r.Next}), nil
}

// indexWithin returns the index of a segment, or nil if that is lost or the segment lies outside a range.
func (v *Salvager) indexWithin(ctx context.Context, a *Audit, ref *meta.SegmentRef, r OffsetRange) (*segment.Index, error) {
	if a.missing[ref.Key] || !r.overlaps(OffsetRange{ref.FirstOffset, ref.NextOffset}) {
		return nil, nil
	}
	x, err := v.s.index(ctx, ref)
	if missingOrCorrupt(err) || errors.Is(err, meta.ErrFormatLevel) {
		return nil, nil
	}
	return x, err
}

// lacksRecords reports whether a compaction or a repair has removed records from a segment's range.
func lacksRecords(x *segment.Index) bool { return recordsOf(x) < uint64(x.NextOffset-x.FirstOffset) }
