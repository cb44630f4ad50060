package tiering

import (
	"context"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// openSegment is a segment whose index has been read.
type openSegment struct {
	ref   *meta.SegmentRef
	index *segment.Index
	data  []byte // This is the whole verified object, or nil if its blocks must be downloaded.
}

// maxOpen is how many indexes [ReadSegments] holds.
const maxOpen = 64

// ReadSegments yields each segment with its [Store.Entries], and reads ahead across the segments. The
// entries of a segment can be iterated once, before the next segment is asked for. A segment whose
// index cannot be read is the last.
func ReadSegments(ctx context.Context, s *Store, refs []meta.SegmentRef) iter.Seq2[*meta.SegmentRef, iter.Seq2[entry.Entry, error]] {
	return func(yield func(*meta.SegmentRef, iter.Seq2[entry.Entry, error]) bool) {
		for some := range slices.Chunk(refs, maxOpen) {
			opened, err := openSegments(ctx, s, some, func(ctx context.Context, ref *meta.SegmentRef) (openSegment, error) {
				x, err := s.index(ctx, ref)
				return openSegment{ref: ref, index: x}, err
			})
			if !yieldSegments(ctx, s, opened, yield) {
				return
			}
			if err != nil {
				yield(&some[len(opened)], func(yield func(entry.Entry, error) bool) { yield(entry.Entry{}, err) })
				return
			}
		}
	}
}

// openSegments opens segments concurrently. With an error, it returns those before the one that failed.
func openSegments(ctx context.Context, s *Store, refs []meta.SegmentRef, open func(context.Context, *meta.SegmentRef) (openSegment, error)) (opened []openSegment, _ error) {
	load := func(ctx context.Context, ref meta.SegmentRef) (openSegment, error) { return open(ctx, &ref) }
	for in, err := range Scan(ctx, s, slices.Values(refs), nil, load) {
		if err != nil {
			return opened, err
		}
		opened = append(opened, in)
	}
	return opened, nil
}

// yieldSegments divides one scan of blocks among their segments. It reports whether yield wants more.
func yieldSegments(ctx context.Context, s *Store, opened []openSegment, yield func(*meta.SegmentRef, iter.Seq2[entry.Entry, error]) bool) bool {
	next, stop := iter.Pull2(scanBlocks(ctx, s, opened))
	defer stop()
	for _, in := range opened {
		left := len(in.index.Blocks)
		blocks := func(yield func([]byte, error) bool) {
			for more := true; more && left > 0; left-- {
				block, err, _ := next()
				more = yield(block, err)
			}
		}
		if !yield(in.ref, in.complete(s, blockEntries(ctx, blocks))) {
			return false
		}
		for range blocks { // Skip the blocks that the caller has not read.
		}
	}
	return true
}

// complete passes on the entries of a segment, and fails if they are out of order or lack a record.
func (in openSegment) complete(s *Store, entries iter.Seq2[entry.Entry, error]) iter.Seq2[entry.Entry, error] {
	ref := in.ref
	return func(yield func(entry.Entry, error) bool) {
		next, records := ref.FirstOffset, uint64(0)
		for e, err := range entries {
			if err == nil && e.Offset < next {
				err = meta.Errorf(meta.ErrCorrupt, "segment %s: a batch at offset %d follows offset %d", ref.Key, e.Offset, next)
			}
			if err == nil {
				next, err = segment.NextOffset(&e)
			}
			if !yield(e, err) || err != nil {
				return
			}
			records += uint64(next - e.Offset)
		}
		if want := recordsOf(in.index); records != want {
			yield(entry.Entry{}, s.client.name(meta.Errorf(meta.ErrCorrupt, "it holds %d records, want %d", records, want), ref, 0, ref.Size, ref.FirstOffset, ref.NextOffset))
		}
	}
}

// scanBlocks yields the verified blocks of segments in order, without filling the cache.
func scanBlocks(ctx context.Context, s *Store, opened []openSegment) iter.Seq2[[]byte, error] {
	type block struct {
		*openSegment
		*segment.Block
	}
	blocks := func(yield func(block) bool) {
		for _, in := range opened {
			for i := range in.index.Blocks {
				if !yield(block{&in, &in.index.Blocks[i]}) {
					return
				}
			}
		}
	}
	return Scan(ctx, s, blocks, func(b block) int64 { return int64(b.Len) }, func(ctx context.Context, b block) ([]byte, error) {
		if b.data != nil {
			return b.data[b.At:][:b.Len], nil
		}
		p, err := s.loadBlock(ctx, b.ref, b.Block)
		return p.Bytes, err
	})
}

// blockEntries yields the entries of blocks. A pair with an error is the last.
func blockEntries(ctx context.Context, blocks iter.Seq2[[]byte, error]) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		for block, err := range blocks {
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				yield(entry.Entry{}, err)
				return
			}
			for e, err := range segment.Entries(block) {
				if !yield(e, err) || err != nil {
					return
				}
			}
		}
	}
}

// scanBackward is [Scan] from the end of a list, for a search that may stop at any item. It loads at
// most four times as many items as the caller takes.
func scanBackward[T, R any](ctx context.Context, s *Store, list []T, size func(T) int64, load func(context.Context, T) (R, error)) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		for end, n := len(list), 1; end > 0; end, n = end-n, 4*n {
			some := slices.Clone(list[max(end-n, 0):end])
			slices.Reverse(some)
			for r, err := range Scan(ctx, s, slices.Values(some), size, load) {
				if !yield(r, err) {
					return
				}
			}
		}
	}
}
