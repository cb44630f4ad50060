package tiering

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/segment"
)

// readAhead is a reader's scan, and how far it has got in the manifest. The scan decides how far to read
// ahead. This file finds the blocks within that distance.
type readAhead struct {
	scan *download.Scan

	near        meta.Offset // A reader that skips to an offset below it skips no block.
	indexed     meta.Offset // The indexes of the segments below it have been requested.
	listMissing meta.Offset // The end of the segment in which the scan last lacked a list of segments.
}

// prefetch reads ahead of block i of a segment.
func (r *Reader) prefetch(ctx context.Context, ref *meta.SegmentRef, x *segment.Index, i int) {
	distance := r.ahead.scan.Enter(r.s.cacheKey(ref.Key, x.Blocks[i].At))
	if distance.Blocks == 0 {
		return
	}
	last := len(x.Blocks) - 1
	r.ahead.near = x.Blocks[min(i+1, last)].NextOffset
	end := min(i+distance.Blocks, last) + 1
	fits := r.ahead.scan.Prefetch(newSegmentSource(r.s, ref, x.Blocks[i:end]), true)

	left := download.Distance{
		Blocks: distance.Blocks - (last - i),
		Bytes:  distance.Bytes - (ref.Size - x.Blocks[i].At),
	}
	if left.Blocks < 0 || left.Bytes < 0 {
		return
	}
	if !fits {
		left.Blocks = 0 // Only the next index is requested.
	}
	r.prefetchAfter(ctx, ref, left)
}

// prefetchAfter reads ahead in the segments that follow one. It requests at least the first one's index.
func (r *Reader) prefetchAfter(ctx context.Context, ref *meta.SegmentRef, left download.Distance) {
	if r.ahead.listMissing == ref.NextOffset {
		return
	}
	// With a context that has ended, the walk starts the download of a list that it lacks, and does not
	// wait for it. A reader that gets there meets any error.
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	err := r.s.from(noWait, r.m.Load(), aboveOffset(ref.NextOffset), func(next *meta.SegmentRef) bool {
		if !r.prefetchSegment(next, left.Blocks) {
			return false
		}
		left.Blocks -= max(1, int(next.Size)/r.s.opt.BlockSize)
		left.Bytes -= next.Size
		return left.Blocks > 0 && left.Bytes >= 0
	})
	if err != nil {
		r.ahead.listMissing = ref.NextOffset
	}
}

// prefetchSegment reads the first n blocks of a later segment ahead, after its index if that is not cached.
// It returns false if the memory for read-ahead is known to be too small for them.
func (r *Reader) prefetchSegment(ref *meta.SegmentRef, n int) (fits bool) {
	s := r.s
	owner := r.ahead.scan
	prefetchBlocks := func(x *segment.Index) bool {
		return owner.Prefetch(newSegmentSource(s, ref, x.Blocks[:min(n, len(x.Blocks))]), false)
	}
	if x, ok := s.cache.Peek(s.cacheKey(ref.Key, ref.IndexAt)).(*segment.Index); ok {
		return prefetchBlocks(x)
	}
	if ref.NextOffset <= r.ahead.indexed {
		return true
	}
	r.ahead.indexed = ref.NextOffset
	owner.Go(func(ctx context.Context) {
		x, err := s.index(ctx, ref)
		if err != nil {
			return // A reader that gets there meets the error.
		}
		prefetchBlocks(x)
	})
	return true
}

// prefetchPacked reads ahead of a block of the first of some extents.
func (r *Reader) prefetchPacked(extents []pack.Extent, b sliceBlock) {
	distance := r.ahead.scan.Enter(b.key())
	if distance.Blocks == 0 {
		return
	}
	blocks := following(extents, b.i, 1+distance.Blocks)
	r.ahead.scan.PrefetchScattered(newSliceSource(r.s, blocks))
}
