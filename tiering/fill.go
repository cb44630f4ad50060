package tiering

import (
	"context"
	"iter"
	"slices"

	"github.com/google/uuid"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// This file fills the archive of a shard that has no log yet. The segments have the compacted layout, so their
// offsets may have gaps.

// FillEpoch is the epoch of all entries and objects of a filled archive.
const FillEpoch meta.Epoch = 1

// FilledSegment describes a segment for [Store.UploadFilled].
type FilledSegment struct {
	Shard   meta.ShardID
	Lineage meta.Lineage
	// These ranges adjoin those of the previous segment. The entries lie within them.
	FirstLSN, NextLSN   meta.LSN
	Offsets             OffsetRange
	FirstTime, LastTime meta.Micros

	State   []byte // It is folded up to NextLSN-1.
	Entries []entry.Entry
}

// UploadFilled is [Store.UploadSegment] for a shard that is being filled. The key is new, and its id shows that no leader has
// written the segment.
func (s *Store) UploadFilled(ctx context.Context, f FilledSegment) (meta.SegmentRef, error) {
	random, err := s.client.NewID()
	if err != nil {
		return meta.SegmentRef{}, err
	}
	return s.UploadSegment(ctx, Sealed{
		ID:       uuid.NewSHA1(random, nil),
		Identity: segment.Identity{Shard: f.Shard, Level: entry.Level, Lineage: f.Lineage, Epoch: FillEpoch, FirstLSN: f.FirstLSN, NextLSN: f.NextLSN},
		Vector:   fillVector(), State: f.State, createTimes: true,
		compaction: &segment.Compaction{
			FirstOffset: f.Offsets.First, NextOffset: f.Offsets.Next, FirstTime: f.FirstTime, LastTime: f.LastTime,
			FirstEpoch: FillEpoch, LastEpoch: FillEpoch, Mark: f.FirstLSN, Horizon: f.Offsets.Next,
		},
		Entries: func(context.Context) iter.Seq2[entry.Entry, error] {
			return func(yield func(entry.Entry, error) bool) {
				for _, e := range f.Entries {
					if !yield(e, nil) {
						return
					}
				}
			}
		},
	})
}

func fillVector() meta.Vector { return meta.Vector{{Epoch: FillEpoch, LSN: 1}} }

// FilledMark describes a manifest for [NextFilled].
type FilledMark struct {
	Shard   meta.ShardID
	Lineage meta.Lineage
	Mark    meta.LSN         // It is also the archived end.
	Segment *meta.SegmentRef // The mark adds it, unless it is nil.
	// Offsets are those that can be read. The segments must cover them.
	Offsets    OffsetRange
	Row, State []byte
}

// NextFilled is [Next] for a shard that is being filled. Parent is nil for the first manifest.
func NextFilled(parent *Manifest, f FilledMark) (*Step, error) {
	m := &Manifest{
		Shard: f.Shard, Lineage: f.Lineage, Mark: f.Mark, Epoch: FillEpoch, Level: entry.Level, Vector: fillVector(),
		ArchivedEnd: f.Mark, StartOffset: f.Offsets.First, Row: readBytes(f.Row), State: readBytes(f.State),
	}
	if parent != nil {
		m.Parent, m.NextOffset = parent.ID(), parent.NextOffset
		m.Older, m.Segments = slices.Clone(parent.Older), slices.Clone(parent.Segments)
	}
	if err := m.take(&entry.MarkPayload{Segment: f.Segment}); err != nil {
		return nil, err
	}
	m.NextOffset = max(m.NextOffset, m.StartOffset)
	if m.NextOffset != f.Offsets.Next {
		return nil, meta.Errorf(meta.ErrCorrupt, "the segments of %s end at offset %d, want %d", f.Shard, m.NextOffset, f.Offsets.Next)
	}
	if m.NextOffset > 0 {
		m.Compaction = &entry.Compaction{Goal: m.NextOffset}
	}
	m.dropTrimmed()
	step := &Step{Manifest: m}
	if err := step.roll(width); err != nil {
		return nil, err
	}
	b, err := m.Encode()
	if err != nil {
		return nil, err
	}
	step.objects = append(step.objects, object{m.Key(), b})
	return step, nil
}
