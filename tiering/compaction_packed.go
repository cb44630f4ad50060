package tiering

import (
	"context"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/pack"
	"github.com/varve-io/varve/tiering/segment"
)

// Unpacks reports whether a compaction mark replaces the oldest packed records by its segment. Its first input is
// then [pack.Folder]. Such a mark is of format level 3.
//
// An index object cannot grow. If one lists the segment after those records, that segment is the second input.
func Unpacks(mark *entry.MarkPayload) bool {
	return len(mark.Inputs) > 0 && mark.Inputs[0] == pack.Folder
}

// UploadUnpacked copies the oldest packed records of a manifest, which must have some, into a segment of a
// leader's epoch. It also returns the inputs of the mark; see [Unpacks].
func (s *Store) UploadUnpacked(ctx context.Context, m *Manifest, epoch meta.Epoch, keep Retention) (out meta.SegmentRef, inputs []string, err error) {
	r, err := s.firstPackedRun(ctx, m, keep)
	if err != nil {
		return out, nil, err
	}
	inputs = []string{pack.Folder}
	if searchIndexes(m.Older, aboveOffset(r.NextOffset)) < len(m.Older) {
		err := s.from(ctx, m, aboveOffset(r.NextOffset), func(next *meta.SegmentRef) bool {
			r.NextOffset, r.NextLSN, r.LastTime, r.LastEpoch = next.NextOffset, next.NextLSN, next.LastTime, next.LastEpoch
			inputs = append(inputs, next.Key)
			return false
		})
		if err != nil {
			return out, nil, err
		}
	}
	out, err = s.UploadSegment(ctx, Sealed{
		Identity: segment.Identity{Shard: m.Shard, Level: m.Level, Lineage: m.Lineage, Epoch: epoch, FirstLSN: r.FirstLSN, NextLSN: r.NextLSN},
		Vector:   meta.Vector{{Epoch: r.LastEpoch, LSN: r.NextLSN - 1}},
		Entries: func(ctx context.Context) iter.Seq2[entry.Entry, error] {
			return s.Batches(ctx, m, OffsetRange{r.FirstOffset, r.NextOffset})
		},
		compaction: &segment.Compaction{
			FirstOffset: r.FirstOffset, NextOffset: r.NextOffset, FirstTime: r.FirstTime, LastTime: r.LastTime,
			FirstEpoch: r.FirstEpoch, LastEpoch: r.LastEpoch, Mark: m.Mark,
		},
	})
	return out, inputs, err
}

// firstPackedRun returns the bounds of as many of the oldest packed batches as suit one segment.
func (s *Store) firstPackedRun(ctx context.Context, m *Manifest, keep Retention) (r meta.SegmentRef, _ error) {
	var first entry.Entry
	for e, err := range s.Batches(ctx, m, OffsetRange{m.Packed[0].First, m.Packed[0].Next}) {
		if err != nil {
			return r, err
		}
		if r.Size == 0 {
			first, r = e, meta.SegmentRef{FirstOffset: e.Offset, FirstLSN: e.LSN, FirstTime: e.Time, FirstEpoch: e.Epoch}
		} else if keep.endsSegment(&first, &e, int(r.Size)) {
			break
		}
		if r.NextOffset, err = segment.NextOffset(&e); err != nil {
			return r, err
		}
		r.NextLSN, r.LastTime, r.LastEpoch, r.Size = e.LSN+1, e.Time, e.Epoch, r.Size+int64(e.Size())
	}
	return r, nil
}

// substitutePacked is [Manifest.substitute] for a mark that [Unpacks].
func (m *Manifest) substitutePacked(list []meta.SegmentRef, mark *entry.MarkPayload) ([]meta.SegmentRef, error) {
	s := mark.Segment
	at := max(s.FirstOffset, m.StartOffset)
	from, to := searchSegments(list, aboveOffset(at)), searchSegments(list, aboveOffset(s.NextOffset))
	if from > to || !slices.EqualFunc(list[from:to], mark.Inputs[1:], func(r meta.SegmentRef, key string) bool { return r.Key == key }) {
		return nil, m.bad(s, "its inputs are no longer in the manifest: %q", mark.Inputs)
	}
	for _, r := range clipPacked(m.Packed, 0, s.NextOffset) {
		if r.First != at {
			return nil, m.bad(s, "the packed records continue at offset %d, want %d", r.First, at)
		}
		at = r.Next
	}
	if from < to && list[from].FirstOffset <= at {
		at = list[from].NextOffset
	}
	if at != s.NextOffset {
		return nil, m.bad(s, "it ends at offset %d: its inputs end at %d", s.NextOffset, at)
	}
	m.Packed = clipPacked(m.Packed, at, m.NextOffset)
	return slices.Concat(list[:from], []meta.SegmentRef{*s}, list[to:]), nil
}
