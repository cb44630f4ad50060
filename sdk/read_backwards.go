package sdk

import (
	"context"
	"slices"
)

// ReadBackwards returns up to limit records of a shard that lie before an offset, newest first. Pass
// [math.MaxUint64] for the newest page, and the offset of a page's last record for the next one. A page
// is shorter than limit only if the shard has no older records.
func (c *Client) ReadBackwards(ctx context.Context, s Shard, before uint64, limit int) ([]Record, error) {
	if limit < 0 {
		return nil, invalidf("read "+s.String(), "the limit is %d: it must not be negative", limit)
	}
	at, err := c.Seek(ctx, s, FromTail())
	if err != nil {
		return nil, err
	}
	s.Incarnation, at.Offset = at.Incarnation, min(at.Offset, before)
	start, err := c.Seek(ctx, s, FromStart())
	if err != nil {
		return nil, err
	}
	var page []Record
	// Compaction and aborted transactions leave offsets without a record, so the span grows until the page is full.
	for span := uint64(limit); len(page) < limit && at.Offset > start.Offset; span *= 2 {
		end := at.Offset
		at.Offset -= min(span, end-start.Offset)
		var newest []Record
		for r, err := range c.Read(ctx, s.Stream, FromPosition(at), UntilOffset(end), Clamp()) {
			if err != nil {
				return nil, err
			}
			newest = append(newest, r)
			if len(page)+len(newest) > limit {
				newest = newest[1:]
			}
		}
		slices.Reverse(newest)
		page = append(page, newest...)
	}
	return page, nil
}
