package reader

import (
	"context"

	"github.com/varve-io/varve/meta"
)

// FindLineageEnd returns the offset from which all records of a located shard, up to tail, were
// appended in a later lineage than that of a leader epoch. The offset is never below the shard's start.
//
// Lineages do not decrease along a log, so this is a binary search that reads one batch in each step.
func (p *Passive) FindLineageEnd(ctx context.Context, of meta.LeaderEpoch, tail meta.Offset) (meta.Offset, error) {
	low, err := p.Start(ctx)
	if err != nil {
		return 0, err
	}
	// The first record of a later lineage is at or above low. From high on there are only such
	// records, the first of them at end.
	end := tail
	for high := tail; low < high; {
		middle := low + (high-low)/2
		page, err := p.firstBatch(ctx, middle, high)
		switch {
		case err != nil:
			return 0, err
		case len(page.Entries) == 0: // Compaction has removed everything from middle to high.
			high = middle
		case meta.LeaderEpochOf(page.Entries[0].Lineage, 0) > of:
			high, end = middle, min(end, max(page.Entries[0].Offset, middle))
		default:
			low = NextOffset(page.Entries[0])
		}
		p.Release()
	}
	return end, nil
}

// firstBatch returns a page that begins with the first batch from an offset on. It may be empty if
// there is no batch below end.
func (p *Passive) firstBatch(ctx context.Context, from, end meta.Offset) (page Page, err error) {
	for page.Next = from; err == nil && len(page.Entries) == 0 && page.Next < end; {
		page, err = p.readRetained(ctx, page.Next, 1)
	}
	return page, err
}
