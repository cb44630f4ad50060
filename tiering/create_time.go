package tiering

import (
	"context"
	"math"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/segment"
)

// indexesAtOnce is how many segments one call of [Store.CreateTimes] covers.
const indexesAtOnce = 16

// UnknownCreateTime is the Largest of a [TimedRange] about which no index has information.
const UnknownCreateTime = math.MaxInt64

// TimedRange is a range of offsets and the largest create time of its records, in milliseconds.
type TimedRange struct {
	OffsetRange
	Largest int64
}

// CreateTimes returns what the indexes of the next few segments say about the create times from an
// offset on. The ranges are in order, and the first may begin below the offset. There are none if no
// segment follows. Packed records lie between the ranges.
//
// An index that cannot be read counts as one without create times. The caller then has to read the
// records, which reports the failure or follows a merge.
func (s *Store) CreateTimes(ctx context.Context, m *Manifest, from meta.Offset) []TimedRange {
	var refs []*meta.SegmentRef
	_ = s.from(ctx, m, aboveOffset(from), func(ref *meta.SegmentRef) bool {
		refs = append(refs, ref)
		return len(refs) < indexesAtOnce
	})
	indexes := make([]*segment.Index, len(refs))
	var loads sync.WaitGroup
	for i, ref := range refs {
		loads.Go(func() { indexes[i], _ = s.index(ctx, ref) })
	}
	loads.Wait()

	var ranges []TimedRange
	for i, ref := range refs {
		at := ref.FirstOffset
		add := func(next meta.Offset, largest int64) {
			if next > max(at, from) {
				ranges = append(ranges, TimedRange{OffsetRange{at, next}, largest})
			}
			at = next
		}
		x := indexes[i]
		if x == nil || x.CreateTimes == nil {
			add(ref.NextOffset, UnknownCreateTime)
			continue
		}
		for k, largest := range x.CreateTimes {
			add(x.Blocks[k].NextOffset, largest)
		}
		add(ref.NextOffset, math.MinInt64) // Compaction has removed these records.
	}
	return ranges
}
