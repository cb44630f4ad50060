package tiering

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

const (
	leastMerged = 8 // segments; fewer are not worth an object
	// mergeGrowth is how many times as many records a merged segment holds, at least, as
	// any of its inputs. So a record is rewritten at most log4 of the records of a full
	// segment times: ten times for a million.
	mergeGrowth = 4
	// mergeShare is the part of a full segment, and of what the stream keeps, that matters.
	mergeShare = 8
)

// Mergeable returns the segments at the manifest's end that are worth being one: at least
// 8, each smaller than an eighth of a full segment of that many bytes, which all of them
// together don't exceed. Retention lets whole segments go, so that none is made that
// holds more than an eighth of what the stream keeps. Those in index objects, and those
// of an earlier lineage, below the goal of compaction or before a packed range, stay as they are. It returns nil when there is nothing to do.
func (m *Manifest) Mergeable(full int64, keep Retention) []meta.SegmentRef {
	if keep.Bytes > 0 {
		full = min(full, int64(keep.Bytes/mergeShare))
	}
	end, from := len(m.Segments), -1
	var bytes int64
	var records, most uint64
	for i := end - 1; i >= 0 && end-i <= entry.MaxInputs; i-- {
		s := &m.Segments[i]
		k, err := ParseSegmentKey(s.Key)
		if err != nil || k.Lineage != m.Lineage || s.FirstOffset < m.compactionGoal() || s.Size >= full/mergeShare || i+1 < end && (!apart(s, &m.Segments[i+1]) || m.packedWithin(s.NextOffset, m.Segments[i+1].FirstOffset)) {
			break
		}
		n := uint64(s.NextOffset - s.FirstOffset)
		bytes, records, most = bytes+s.Size, records+n, max(most, n)
		span := m.Segments[end-1].LastTime - s.FirstTime
		if bytes > full || keep.Records > 0 && records > keep.Records/mergeShare || keep.Age > 0 && int64(span) > keep.Age.Microseconds()/mergeShare {
			break
		}
		if end-i >= leastMerged && records >= mergeGrowth*most {
			from = i
		}
	}
	if from < 0 {
		return nil
	}
	return m.Segments[from:end:end]
}

// apart reports whether two neighbours share no entry.
func apart(a, b *meta.SegmentRef) bool {
	return a.NextLSN <= b.FirstLSN && a.NextOffset <= b.FirstOffset
}

// Merge writes neighbouring segments of a manifest as one, under a new key of the leader's
// epoch, and returns its reference. It holds the small ones whole, and reads ahead in the others. Only a
// mark puts it in their place; see [Store.UploadSegment] for all else.
func (s *Store) Merge(ctx context.Context, m *Manifest, epoch meta.Epoch, inputs []meta.SegmentRef) (meta.SegmentRef, error) {
	opened, err := openSegments(ctx, s, inputs, func(ctx context.Context, ref *meta.SegmentRef) (openSegment, error) {
		return s.openInput(ctx, m.Shard, ref)
	})
	if err != nil {
		return meta.SegmentRef{}, err
	}
	for i := range inputs {
		if opened[i].index.Compaction != nil {
			return meta.SegmentRef{}, meta.Invalidf("segment %s is compacted and cannot be merged", inputs[i].Key)
		}
	}
	last, x := &inputs[len(inputs)-1], opened[len(inputs)-1].index
	state, err := s.inputState(ctx, &opened[len(inputs)-1])
	if err != nil {
		return meta.SegmentRef{}, err
	}
	return s.UploadSegment(ctx, Sealed{
		Identity: segment.Identity{Shard: m.Shard, Level: m.Level, Lineage: m.Lineage, Epoch: epoch, FirstLSN: inputs[0].FirstLSN, NextLSN: last.NextLSN},
		Vector:   x.Vector, State: state, background: true,
		Entries: func(ctx context.Context) iter.Seq2[entry.Entry, error] {
			return blockEntries(ctx, scanBlocks(ctx, s, opened))
		},
	})
}
