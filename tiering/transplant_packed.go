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

// uploadOverhead is charged for the buffers of each upload, which also bounds the number of small ones.
const uploadOverhead = 512 << 10

// replanting is a part of a shard's copy that can be written at the same time as the others.
type replanting struct {
	size  int64 // of the records
	write func() ([]meta.SegmentRef, error)
}

// replantParts writes the parts that produce adds, several at once, and yields their segments in order. A pair with an
// error is the last. It lets running uploads finish, because a cancelled one could still arrive after a purge.
func replantParts(ctx context.Context, s *Store, produce func(add func(replanting) bool) error) iter.Seq2[meta.SegmentRef, error] {
	parts := func(add func(replanting) bool) {
		if err := produce(add); err != nil {
			add(replanting{write: func() ([]meta.SegmentRef, error) { return nil, err }})
		}
	}
	memory := func(p replanting) int64 { return uploadOverhead + min(p.size, unpackedSize) }
	write := func(_ context.Context, p replanting) ([]meta.SegmentRef, error) { return p.write() }
	return func(yield func(meta.SegmentRef, error) bool) {
		for refs, err := range Scan(ctx, s, parts, memory, write) {
			if err != nil {
				yield(meta.SegmentRef{}, err)
				return
			}
			for _, ref := range refs {
				if !yield(ref, nil) {
					return
				}
			}
		}
	}
}

func oneSegment(ref meta.SegmentRef, err error) ([]meta.SegmentRef, error) {
	return []meta.SegmentRef{ref}, err
}

// replantAll writes a manifest's records for another shard, and yields the new segments in order.
// A pair with an error is the last.
func (s *Store) replantAll(ctx context.Context, m *Manifest, o Transplant) iter.Seq2[meta.SegmentRef, error] {
	return replantParts(ctx, s, func(add func(replanting) bool) error {
		extents, _, err := s.Extents(ctx, m, OffsetRange{m.StartOffset, m.NextOffset})
		if err != nil {
			return err
		}
		packed := m.Packed
		unpackBelow := func(end meta.Offset) bool {
			for ; len(packed) > 0 && packed[0].First < end; packed = packed[1:] {
				within, size := OffsetRange{packed[0].First, packed[0].Next}, int64(0)
				for ; len(extents) > 0 && extents[0].First < within.Next; extents = extents[1:] {
					size += extents[0].RecordBytes()
				}
				if !add(replanting{size, func() ([]meta.SegmentRef, error) { return s.unpack(ctx, m, within, o) }}) {
					return false
				}
			}
			return true
		}
		for ref, err := range s.Segments(ctx, m, m.StartOffset) {
			write := func() ([]meta.SegmentRef, error) { return oneSegment(s.replant(ctx, &ref, o)) }
			if err != nil || !unpackBelow(ref.FirstOffset) || !add(replanting{ref.Size, write}) {
				return err
			}
		}
		unpackBelow(m.NextOffset)
		return nil
	})
}

// unpack writes packed records as segments. Their bounds depend on the batches alone, so a repeated
// copy writes the same objects even if the compactor has joined the slices meanwhile.
func (s *Store) unpack(ctx context.Context, m *Manifest, within OffsetRange, o Transplant) (refs []meta.SegmentRef, _ error) {
	upload := func(run []entry.Entry, size int, final bool) replanting {
		return replanting{int64(size), func() ([]meta.SegmentRef, error) { return oneSegment(s.uploadRun(ctx, m, run, final, o)) }}
	}
	divide := func(add func(replanting) bool) error {
		var run []entry.Entry
		size := 0
		for e, err := range s.Batches(ctx, m, within) {
			if err != nil {
				return err
			}
			if len(run) > 0 && o.Keep.endsSegment(&run[0], &e, size) {
				if !add(upload(run, size, false)) {
					return nil
				}
				run, size = nil, 0
			}
			run, size = append(run, e), size+e.Size()
		}
		if len(run) > 0 {
			add(upload(run, size, within.Next == m.NextOffset))
		}
		return nil
	}
	for ref, err := range replantParts(ctx, s, divide) {
		if err != nil {
			return nil, err
		}
		refs = append(refs, ref)
	}
	return refs, nil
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
