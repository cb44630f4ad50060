package tiering

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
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

// LargestCreateTime returns the largest create time in one element of [Store.Runs], in milliseconds, or
// math.MinInt64 if it has no records. It reads the records unless an index has their times.
func (s *Store) LargestCreateTime(ctx context.Context, m *Manifest, run *meta.SegmentRef) (int64, error) {
	largest := int64(math.MinInt64)
	if isSegment := run.IndexLen > 0; isSegment {
		x, err := s.index(ctx, run)
		if err != nil {
			return 0, err
		}
		if len(x.CreateTimes) > 0 {
			return slices.Max(x.CreateTimes), nil
		}
	}
	for e, err := range s.Batches(ctx, m, OffsetRange{run.FirstOffset, run.NextOffset}) {
		if err != nil {
			return 0, err
		}
		info, err := batch.Parse(e.Payload)
		if err != nil {
			return 0, meta.Errorf(meta.ErrCorrupt, "shard %s: the batch at offset %d: %v", m.Shard, e.Offset, err)
		}
		largest = max(largest, info.MaxTime)
	}
	return largest, nil
}
