package tiering

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/pack/plan"
)

// Describe is [Store.LoadManifest] that reads no slice, so a derived manifest has no state. Stored says
// that the mark is known to have a manifest object. The salvager must use fixed packs.
func (v *Salvager) Describe(ctx context.Context, shard meta.ShardID, id ManifestID, stored bool) (*Manifest, error) {
	slice := plan.State(v.fixed.of(shard), pack.MarkID(id))
	if stored || slice == nil {
		return v.s.LoadStored(ctx, shard, id)
	}
	if slice.Stored.IsZero() {
		return Derive(nil, &slice.Header, nil)
	}
	base, err := v.s.LoadStored(ctx, shard, ManifestID(slice.Stored))
	if err != nil {
		return nil, err
	}
	return Derive(base, &slice.Header, nil)
}

// Measure sums a manifest up, and reports whether slices hold all of its packed offsets. It reads the
// index of each compacted segment. The salvager must use fixed packs.
func (v *Salvager) Measure(ctx context.Context, m *Manifest) (sum PastShard, complete bool, _ error) {
	sum = slim(m)
	complete = len(v.fixed.countSlices(&sum)) == 0
	if m.compactionGoal() == 0 {
		return sum, complete, nil
	}
	var compacted []meta.SegmentRef
	for ref, err := range v.s.Segments(ctx, m, m.StartOffset) {
		if err != nil {
			return sum, complete, err
		}
		if ref.FirstOffset >= m.compactionGoal() {
			break
		}
		compacted = append(compacted, ref)
	}
	for x, err := range v.scanIndexes(ctx, compacted) {
		if missingOrCorrupt(err) {
			complete = false
			continue
		} else if err != nil {
			return sum, false, err
		}
		offsets := uint64(x.NextOffset - max(x.FirstOffset, m.StartOffset))
		sum.Removed += offsets - min(offsets, recordsOf(x))
	}
	return sum, complete, nil
}

// Objects returns the segments and index objects that a manifest needs, with their sizes and checksums.
func (v *Salvager) Objects(ctx context.Context, m *Manifest) (objects []bucket.Info, _ error) {
	var add func([]IndexRef, []meta.SegmentRef) error
	add = func(indexes []IndexRef, segments []meta.SegmentRef) error {
		for i := range indexes {
			ref := &indexes[i]
			x, err := v.s.list(ctx, ref)
			if err == nil {
				err = add(x.Indexes, x.Segments)
			}
			if err != nil {
				return err
			}
			objects = append(objects, bucket.Info{Key: ref.Key, Size: ref.Size, CRC32C: ref.CRC, Checked: true})
		}
		for i := range segments {
			if ref := &segments[i]; m.live(ref.NextOffset) {
				objects = append(objects, bucket.Info{Key: ref.Key, Size: ref.Size, CRC32C: ref.CRC, Checked: true})
			}
		}
		return nil
	}
	err := add(m.Older, m.Segments)
	return objects, err
}

// Relist returns a copy of a manifest with the audit's segments and packed ranges, if a listing found them.
// It has no index objects, and may be too large to encode; [Mender.RebuildManifest] divides it.
func (a *Audit) Relist(old *Manifest) *Manifest {
	m := *old
	if a.Relisted {
		m.Packed = joinPacked(clipPacked(a.Packed, m.StartOffset, m.NextOffset))
		m.Older, m.Compaction = nil, a.compactionOf(old)
		m.Segments = slices.DeleteFunc(slices.Clone(a.Segments), func(r meta.SegmentRef) bool { return !m.live(r.NextOffset) })
	}
	return &m
}
