package tiering

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/segment"
)

// ahead fills the window of a scan that is in block i. It does so once for each block, so that what
// others evict meanwhile is not fetched again with every page.
func (r *Reader) ahead(ctx context.Context, ref *meta.SegmentRef, x *segment.Index, i int) {
	s, by := r.s, r.scan
	distance := by.enter(s.cacheKey(ref.Key, x.Blocks[i].At), s.times.get())
	window := distance.Blocks
	if window == 0 {
		return
	}
	by.near = x.Blocks[min(i+1, len(x.Blocks)-1)].NextOffset
	fits := s.ahead(by, ref, x.Blocks[i:min(i+1+window, len(x.Blocks))], true)
	left := window - (len(x.Blocks) - 1 - i)
	// An index is requested a little before its blocks fit. Any earlier, it might be evicted unused.
	bytes, reach := ref.Size-x.Blocks[i].At, distance.Bytes
	if left < 0 || bytes > reach || by.listAt == ref.NextOffset {
		return
	}
	// The window reaches into later segments. With a context that has ended, the walk starts the
	// download of a list that it lacks, and does not wait for it. A reader that gets there meets any error.
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	err := s.from(noWait, r.m.Load(), aboveOffset(ref.NextOffset), func(next *meta.SegmentRef) bool {
		n := left
		if !fits {
			n = 0
		}
		fetch := func(x *segment.Index) bool { return s.ahead(by, next, x.Blocks[:min(n, len(x.Blocks))], false) }
		if x, ok := s.cache.peek(s.cacheKey(next.Key, next.IndexAt)).(*segment.Index); ok {
			fits = fits && fetch(x)
		} else if next.NextOffset > by.indexed {
			by.indexed = next.NextOffset
			s.cache.aside(by, func(ctx context.Context) {
				if x, err := s.index(ctx, next); err == nil {
					fetch(x)
				}
			})
		}
		left -= max(1, int(next.Size)/s.opt.BlockSize)
		bytes += next.Size
		return fits && left > 0 && bytes <= reach
	})
	if err != nil {
		by.listAt = ref.NextOffset
	}
}
