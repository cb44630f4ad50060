package tiering

import (
	"context"
	"sort"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/internal/download"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/packindex"
	"github.com/varve-io/varve/tiering/segment"
)

// takePacked is [Reader.take] for an offset that lies in a pack.
func (r *Reader) takePacked(ctx context.Context, m *Manifest, p *Page, limit *pageLimit) (full bool, err error) {
	from := p.Next
	err = r.atOffset(ctx, m, from, func(extents []pack.Extent) error {
		b := sliceBlock{extents[0].Entry, blockOf(extents[0].Entry, p.Next)}
		if r.scanning(p) {
			r.prefetchPacked(extents, b)
		}
		data, err := r.sliceBlock(ctx, b)
		if err == nil {
			k := b.bounds()
			k.NextOffset = min(k.NextOffset, extents[0].Next)
			full, err = r.takeBlock(b.object(), &k, b.key(), data, false, p, limit)
		}
		if p.Next > from { // The next call meets an error again, at its own offset.
			return nil
		}
		return err
	})
	return full, err
}

// atOffset calls use with extents of a manifest of which the first holds an offset. If that slice
// has moved or is unreadable, it tries the others that hold the offset.
func (r *Reader) atOffset(ctx context.Context, m *Manifest, offset meta.Offset, use func([]pack.Extent) error) error {
	if known := r.packed.extents; r.packed.manifest == m {
		known = known[sort.Search(len(known), func(i int) bool { return known[i].Next > offset }):]
		if len(known) > 0 && known[0].First <= offset {
			if err := use(known); !packindex.Unusable(err) {
				return err
			}
		}
	}
	return r.s.packs.Search(ctx, m.Shard, func(entries []pack.Entry) (err error) {
		for {
			extents, hole := m.resolve(entries, offset, m.NextOffset)
			if len(extents) == 0 || extents[0].First > offset {
				if err != nil {
					return err
				}
				if hole.First != offset || hole.Next == 0 { // The manifest itself lists nothing for the offset.
					hole = OffsetRange{offset, clipPacked(m.Packed, offset, m.NextOffset)[0].First}
				}
				return noSlice(hole)
			}
			r.packed.manifest, r.packed.extents = m, extents
			if err = use(extents); !packindex.Unusable(err) {
				return err
			}
			// The entry stays, without its records, because it may link its lineage to an earlier one.
			r.packed.manifest, extents[0].NextOffset = nil, extents[0].FirstOffset
		}
	})
}

// findPackedTime is [Reader.FindTime] among the packed records that directly precede an offset.
func (r *Reader) findPackedTime(ctx context.Context, m *Manifest, t meta.Micros, end meta.Offset) (at meta.Offset, found bool, err error) {
	first := end
	for i := len(m.Packed) - 1; i >= 0; i-- {
		if m.Packed[i].Next == first {
			first = m.Packed[i].First
		}
	}
	if first == end {
		return 0, false, nil
	}
	// Append times only grow, so the answer lies after every slice that ends before t. Offsets that
	// are missing before such a slice do not matter.
	at = first
	if err := r.s.packs.Search(ctx, m.Shard, func(entries []pack.Entry) error {
		extents, _ := m.resolve(entries, at, end)
		for _, x := range extents {
			if x.LastTime >= t {
				if x.FirstTime < t && x.First == x.FirstOffset {
					at = x.First
				}
				if at < x.First {
					return noSlice(OffsetRange{at, x.First})
				}
				return nil
			}
			at = x.Next
		}
		if at < end {
			return noSlice(OffsetRange{at, end})
		}
		return nil
	}); err != nil {
		return 0, false, err
	}
	for !found && at < end && err == nil {
		err = r.atOffset(ctx, m, at, func(extents []pack.Extent) error {
			next, err := r.timeIn(ctx, extents[0], t)
			if err == nil {
				at, found = max(at, next), next < extents[0].Next
			}
			return err
		})
	}
	return at, found, err
}

// timeIn returns the offset of a slice's first batch that was not appended before t, or the end of
// the extent if that is lower.
func (r *Reader) timeIn(ctx context.Context, x pack.Extent, t meta.Micros) (meta.Offset, error) {
	b := sliceBlock{x.Entry, sort.Search(len(x.Blocks), func(i int) bool { return x.Blocks[i].LastTime >= t })}
	if x.FirstTime >= t || b.i < blockOf(x.Entry, x.First) {
		return x.First, nil
	}
	if b.i > blockOf(x.Entry, x.Next-1) {
		return x.Next, nil
	}
	data, err := r.sliceBlock(ctx, b)
	if err != nil {
		return 0, err
	}
	for e, err := range segment.Entries(data) {
		if err != nil {
			return 0, r.s.damagedBlock(b, err)
		}
		if e.Time >= t {
			return min(e.Offset, x.Next), nil
		}
	}
	return 0, r.s.damagedBlock(b, meta.Errorf(meta.ErrCorrupt, "its header says that the block reaches append time %d", x.Blocks[b.i].LastTime))
}

// sliceBlock is one block of a slice.
type sliceBlock struct {
	e *pack.Entry
	i int
}

// key places the block among the cached objects of its own incarnation, so that deleting the
// stream removes it from memory and disk.
func (b sliceBlock) key() download.CacheKey {
	return download.CacheKey{Object: segmentPrefix(b.e.Shard) + strings.ReplaceAll(b.e.Pack.String(), "/", "-"), At: b.e.BlockAt(b.i)}
}

func (b sliceBlock) object() *meta.SegmentRef { return &meta.SegmentRef{Key: b.e.Pack.String()} }

func (b sliceBlock) bounds() segment.Block {
	k := b.e.Blocks[b.i]
	return segment.Block{At: b.e.BlockAt(b.i), Len: k.Len, FirstOffset: b.e.BlockOffset(b.i), NextOffset: k.NextOffset}
}

func (b sliceBlock) verify(data []byte) error { return b.e.VerifyBlock(b.i, data) }

// following returns up to n blocks of extents, from a block of the first one on. It copies the
// entries, because downloads outlive the search that owns them.
func following(extents []pack.Extent, i, n int) (blocks []sliceBlock) {
	for j, x := range extents {
		if j > 0 {
			i = blockOf(x.Entry, x.First)
		}
		for e := *x.Entry; i < len(e.Blocks) && e.BlockOffset(i) < x.Next; i++ {
			if blocks = append(blocks, sliceBlock{&e, i}); len(blocks) == n {
				return blocks
			}
		}
	}
	return blocks
}

func (r *Reader) sliceBlock(ctx context.Context, b sliceBlock) ([]byte, error) {
	key := b.key()
	return r.borrow(key, func() (download.Piece, bool, error) {
		e := *b.e
		return r.s.cache.Get(ctx, key, func(ctx context.Context) (download.Piece, error) { return r.s.loadSliceBlock(ctx, sliceBlock{&e, b.i}) })
	})
}

func (s *Store) loadSliceBlock(ctx context.Context, b sliceBlock) (download.Piece, error) {
	k := b.bounds()
	data, err := s.downloads.Fetch(ctx, b.e.Pack.String(), b.key(), int64(k.Len), b.verify)
	if missing(err) {
		err = &missingError{b.e.Pack.String(), b.e.FirstOffset, b.e.NextOffset, err}
	}
	return download.NewBlock(data), s.damagedBlock(b, err)
}

func (s *Store) damagedBlock(b sliceBlock, err error) error {
	k := b.bounds()
	return s.client.name(err, b.object(), k.At, int64(k.Len), k.FirstOffset, k.NextOffset)
}
