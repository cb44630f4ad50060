package tiering

import (
	"context"
	"fmt"
	"iter"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// unpackedSize is the size at which a segment of formerly packed records ends.
const unpackedSize = 8 << 20

// replantAll writes a manifest's records for another shard, and yields the new segments in order.
// A pair with an error is the last.
func (s *Store) replantAll(ctx context.Context, m *Manifest, o Transplant) iter.Seq2[meta.SegmentRef, error] {
	return func(yield func(meta.SegmentRef, error) bool) {
		packed := m.Packed
		unpackBelow := func(end meta.Offset) bool {
			for ; len(packed) > 0 && packed[0].First < end; packed = packed[1:] {
				for ref, err := range s.unpack(ctx, m, OffsetRange{packed[0].First, packed[0].Next}, o) {
					if !yield(ref, err) || err != nil {
						return false
					}
				}
			}
			return true
		}
		for ref, err := range s.Segments(ctx, m, m.StartOffset) {
			if !unpackBelow(ref.FirstOffset) {
				return
			}
			if err == nil {
				ref, err = s.replant(ctx, &ref, o)
			}
			if !yield(ref, err) || err != nil {
				return
			}
		}
		unpackBelow(m.NextOffset)
	}
}

// unpack writes packed records as segments. Their bounds depend on the batches alone, so a repeated
// copy writes the same objects even if the compactor has joined the slices meanwhile.
func (s *Store) unpack(ctx context.Context, m *Manifest, within OffsetRange, o Transplant) iter.Seq2[meta.SegmentRef, error] {
	return func(yield func(meta.SegmentRef, error) bool) {
		var run []entry.Entry
		size := 0
		for e, err := range s.Batches(ctx, m, within) {
			if err != nil {
				yield(meta.SegmentRef{}, err)
				return
			}
			if len(run) > 0 && o.Keep.endsSegment(&run[0], &e, size) {
				if ref, err := s.uploadRun(ctx, m, run, false, o); !yield(ref, err) || err != nil {
					return
				}
				run, size = nil, 0
			}
			run, size = append(run, e), size+e.Size()
		}
		if len(run) > 0 {
			yield(s.uploadRun(ctx, m, run, within.Next == m.NextOffset, o))
		}
	}
}

// endsSegment reports whether a segment of the given size must end before a batch. Retention
// removes whole segments, so the limits are those of [Manifest.Mergeable].
func (keep Retention) endsSegment(first, next *entry.Entry, size int) bool {
	return size >= unpackedSize || keep.Bytes > 0 && uint64(size) >= keep.Bytes/mergeShare ||
		keep.Records > 0 && uint64(next.Offset-first.Offset) >= keep.Records/mergeShare ||
		keep.Age > 0 && int64(next.Time-first.Time) > keep.Age.Microseconds()/mergeShare
}

// uploadRun writes batches as one segment. Only the manifest's last one has a state, because no
// earlier state is known.
func (s *Store) uploadRun(ctx context.Context, m *Manifest, run []entry.Entry, final bool, o Transplant) (meta.SegmentRef, error) {
	first, last := &run[0], &run[len(run)-1]
	sealed := Sealed{
		ID:       uuid.NewSHA1(uuid.Nil, fmt.Appendf(nil, "%s %d %d", m.Key(), first.LSN, last.LSN)),
		Identity: segment.Identity{Shard: o.To, Level: m.Level, Lineage: o.Lineage, Epoch: m.Epoch, FirstLSN: first.LSN, NextLSN: last.LSN + 1},
		Vector:   meta.Vector{{Epoch: last.Epoch, LSN: last.LSN}},
		Entries: func(context.Context) iter.Seq2[entry.Entry, error] {
			return func(yield func(entry.Entry, error) bool) {
				for i := 0; i < len(run) && yield(run[i], nil); i++ {
				}
			}
		},
	}
	if final {
		sealed.Identity.NextLSN, sealed.Vector, sealed.State = m.ArchivedEnd, m.Vector, m.State
	}
	return s.UploadSegment(ctx, sealed)
}
