package tiering

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/segment"
)

// Span is blocks of one segment that lie next to one another.
type Span struct {
	Segment *meta.SegmentRef // shared and read-only
	Blocks  []segment.Block  // at least one
}

// mostSpans bounds what one look-up costs: the index of each segment may be a request.
const mostSpans = 32

// Located is a span of a shard that may be compacted.
type Located struct {
	Span
	// Gaps says that compaction may have removed records before or between the blocks' batches.
	Gaps bool
}

// LocateAll returns where the records from an offset on lie, for clients that fetch them
// themselves: whole segments until there are most bytes, but no more than three times that.
// It returns no span and no error if nothing is archived there. The spans end before records
// that lie in packs, because those hold other shards' records, so no client may address them.
func (s *Store) LocateAll(ctx context.Context, m *Manifest, from meta.Offset, most int64) (spans []Located, err error) {
	var refs []*meta.SegmentRef
	var size int64
	end := from
	err = s.from(ctx, m, aboveOffset(from), func(ref *meta.SegmentRef) bool {
		if m.packedWithin(end, ref.FirstOffset) {
			return false
		}
		if refs, end = append(refs, ref), ref.NextOffset; len(refs) > 1 { // Little of the first may be left.
			size += ref.Size
		}
		return size < most && len(refs) < mostSpans
	})
	gaps := false    // The previous segment ended in a gap.
	over := 2 * most // so that a segment of the usual size is not cut: its rest would be a request of its own
	i := 0
	for x, failed := range Scan(ctx, s, slices.Values(refs), nil, s.index) {
		ref := refs[i]
		i++
		if failed != nil {
			err = errors.Join(err, failed)
			break
		}
		if x.Compaction != nil && ref.FirstOffset > from {
			break // Records are missing for another reason than compaction.
		}
		first := x.ByOffset(from)
		last := first
		for ; last < len(x.Blocks) && most > -over; last++ {
			most -= int64(x.Blocks[last].Len)
			from = x.Blocks[last].NextOffset
		}
		if last > first {
			spans = append(spans, Located{Span{ref, x.Blocks[first:last]}, gaps || x.Compaction != nil})
		}
		if gaps = x.Compaction != nil && (last == first || from < ref.NextOffset); last == len(x.Blocks) {
			from = max(from, ref.NextOffset)
		}
		if most <= 0 {
			break
		}
	}
	if len(spans) > 0 {
		return spans, nil
	}
	return nil, err
}

// Stretch returns the blocks that make up a range of bytes of a segment. Errors are
// [meta.ErrNotFound] when the manifest does not name the segment, or nothing in the first
// block can be read any more, and [meta.ErrInvalid] when the range is no whole blocks.
func (s *Store) Stretch(ctx context.Context, m *Manifest, key SegmentKey, at, length int64) (Span, error) {
	var ref *meta.SegmentRef
	name := key.String()
	if err := s.from(ctx, m, aboveLSN(key.Base), func(r *meta.SegmentRef) bool {
		if r.Key == name {
			ref = r
		}
		return ref == nil && r.FirstLSN <= key.Base
	}); err != nil {
		return Span{}, err
	}
	if ref == nil {
		return Span{}, meta.Errorf(meta.ErrNotFound, "%s is not a readable segment: call LocateSegments again", name)
	}
	x, err := s.index(ctx, ref)
	if err != nil {
		return Span{}, swept(err)
	}
	first := slices.IndexFunc(x.Blocks, func(k segment.Block) bool { return k.At == at })
	last := slices.IndexFunc(x.Blocks, func(k segment.Block) bool { return k.At+int64(k.Len) == at+length })
	switch {
	case first < 0 || last < first:
		return Span{}, meta.Invalidf("%d bytes at offset %d are not whole blocks of %s: request a range that LocateSegments returns", length, at, name)
	case !m.live(x.Blocks[first].NextOffset):
		return Span{}, meta.Errorf(meta.ErrNotFound, "the records at byte %d of %s were trimmed", at, name)
	}
	return Span{ref, x.Blocks[first : last+1]}, nil
}

// swept makes a [meta.ErrNotFound] of an object that is gone.
func swept(err error) error {
	if !missing(err) {
		return err
	}
	return meta.Errorf(meta.ErrNotFound, "%w: call LocateSegments again", err)
}

// Blocks yields the bytes of a span, at most a block at a time, shared and read-only, and valid
// until the next are asked for. A block's last bytes come only if all of it verifies. It ends after the first error.
func (s *Store) Blocks(ctx context.Context, span Span) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for data, err := range s.downloads.ReadRange(ctx, newSegmentSource(s, span.Segment, span.Blocks)) {
			if !yield(data, swept(err)) {
				return
			}
		}
	}
}
