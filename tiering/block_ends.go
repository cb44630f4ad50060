package tiering

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// BlockEnds returns, in order, the next offsets of the blocks that hold some ascending offsets of a
// manifest's segments. A caller uses them to read those blocks concurrently, and each only once.
//
// It leaves out packs, and the blocks that it cannot find. A read of those reports the failure, or follows a merge.
func BlockEnds(ctx context.Context, s *Store, m *Manifest, offsets []meta.Offset) (ends []meta.Offset) {
	type lookup struct {
		ref     *meta.SegmentRef
		offsets []meta.Offset
	}
	var lookups []lookup
	for len(offsets) > 0 {
		ref, _ := s.find(ctx, m, aboveOffset(offsets[0]))
		if ref == nil {
			break
		}
		n, _ := slices.BinarySearch(offsets, ref.NextOffset)
		lookups, offsets = append(lookups, lookup{ref, offsets[:n]}), offsets[n:]
	}
	for found := range Scan(ctx, s, slices.Values(lookups), nil, func(ctx context.Context, l lookup) (found []meta.Offset, _ error) {
		x, err := s.index(ctx, l.ref)
		if err != nil {
			return nil, err
		}
		for _, offset := range l.offsets {
			if i := x.ByOffset(offset); i < len(x.Blocks) {
				found = append(found, x.Blocks[i].NextOffset)
			}
		}
		return found, nil
	}) {
		ends = append(ends, found...)
	}
	return slices.Compact(ends)
}
