package reader

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering"
)

// spreadCharge is the memory that is charged for one call of [Cursor.Spread]'s read. It is less than
// a block, because the call holds its block only while it copies records, and no result keeps it.
const spreadCharge = 256 << 10

// Spread helps an attached cursor's user to read the records at some ascending offsets, of which there
// is at least one. It splits them into one part for each block of a segment and one for the rest, and calls
// read concurrently for each part offsets[from:to]. Each call must open its own cursor. The first error ends them all.
func (c *Cursor) Spread(ctx context.Context, offsets []meta.Offset, read func(ctx context.Context, from, to int) error) error {
	st := c.shard.State()
	if offsets[0] >= st.Archived {
		return read(ctx, 0, len(offsets))
	}
	if _, local, _ := c.service.opts.Log.FindOffset(st.Number, offsets[0]); local { // The bucket is not needed, and may be down.
		return read(ctx, 0, len(offsets))
	}
	archive, _ := c.openArchive(ctx)
	if archive == nil { // The read reports the failure.
		return read(ctx, 0, len(offsets))
	}
	type part struct{ from, to int }
	var parts []part
	store, from := c.service.opts.Store, 0
	for _, end := range append(tiering.BlockEnds(ctx, store, archive.Manifest(), offsets), meta.MaxOffset) {
		if to, _ := slices.BinarySearch(offsets, end); to > from {
			parts, from = append(parts, part{from, to}), to
		}
	}
	size := func(part) int64 { return spreadCharge }
	load := func(ctx context.Context, p part) (struct{}, error) { return struct{}{}, read(ctx, p.from, p.to) }
	for _, err := range tiering.Scan(ctx, store, slices.Values(parts), size, load) {
		if err != nil {
			return err
		}
	}
	return nil
}
