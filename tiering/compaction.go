package tiering

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// SegmentLists returns the segments of a manifest that cover a readable offset, oldest first, as
// one list for each object that lists them. The inputs of one compaction mark must be neighbours
// in one such list. The lists are shared and read-only.
func (s *Store) SegmentLists(ctx context.Context, m *Manifest) (lists [][]meta.SegmentRef, err error) {
	var walk func([]IndexRef, []meta.SegmentRef) error
	walk = func(indexes []IndexRef, segments []meta.SegmentRef) error {
		for i := searchIndexes(indexes, aboveOffset(m.StartOffset)); i < len(indexes); i++ {
			x, err := s.list(ctx, &indexes[i])
			if err == nil {
				err = walk(x.Indexes, x.Segments)
			}
			if err != nil {
				return err
			}
		}
		if live := segments[searchSegments(segments, aboveOffset(m.StartOffset)):]; len(live) > 0 {
			lists = append(lists, live)
		}
		return nil
	}
	err = walk(m.Older, m.Segments)
	return lists, err
}

// Entries returns the batches of a segment without filling the cache.
// It fails if a record is missing that compaction has not removed. The entries stay valid.
func (s *Store) Entries(ctx context.Context, ref *meta.SegmentRef) iter.Seq2[entry.Entry, error] {
	return func(yield func(entry.Entry, error) bool) {
		for _, entries := range ReadSegments(ctx, s, []meta.SegmentRef{*ref}) {
			entries(yield)
		}
	}
}

// recordsOf returns how many records a segment must hold.
func recordsOf(x *segment.Index) uint64 {
	if x.Compaction != nil {
		return x.Records
	}
	return uint64(x.NextOffset - x.FirstOffset)
}

// Compacted describes a segment that is to replace others.
type Compacted struct {
	Inputs  []meta.SegmentRef // These are neighbours in one of the [Store.SegmentLists].
	Epoch   meta.Epoch        // This is the leader's epoch.
	Horizon meta.Offset       // See [segment.Compaction.Horizon].
	// Entries returns the surviving batches. It is called several times and must repeat itself.
	Entries func(context.Context) iter.Seq2[entry.Entry, error]
}

// UploadCompacted is [Store.UploadSegment] for a compacted segment. Only a compaction mark puts
// it in the place of its inputs.
func (s *Store) UploadCompacted(ctx context.Context, m *Manifest, c Compacted) (meta.SegmentRef, error) {
	first, last := &c.Inputs[0], &c.Inputs[len(c.Inputs)-1]
	x, err := s.index(ctx, last)
	if err != nil {
		return meta.SegmentRef{}, err
	}
	state, err := s.state(ctx, last, x)
	if err != nil {
		return meta.SegmentRef{}, err
	}
	return s.UploadSegment(ctx, Sealed{
		Identity: segment.Identity{Shard: m.Shard, Level: m.Level, Lineage: m.Lineage, Epoch: c.Epoch, FirstLSN: first.FirstLSN, NextLSN: last.NextLSN},
		Vector:   x.Vector, State: state, Entries: c.Entries, background: true,
		compaction: &segment.Compaction{
			FirstOffset: first.FirstOffset, NextOffset: last.NextOffset, FirstTime: first.FirstTime, LastTime: last.LastTime,
			FirstEpoch: first.FirstEpoch, LastEpoch: last.LastEpoch, Mark: m.Mark, Horizon: c.Horizon,
		},
	})
}

// Next is [Next] for any mark. A compaction may replace segments that index objects list, which
// then have to be read. They never change, so every caller still builds the same bytes.
func (s *Store) Next(ctx context.Context, shard meta.ShardID, parent *Manifest, head entry.Header, mark *entry.MarkPayload, vector meta.Vector) (*Step, error) {
	load := func(ref *IndexRef) (*indexObject, error) { return s.list(ctx, ref) }
	return nextWith(shard, parent, head, mark, vector, cmp.Or(s.opt.Twins.ManifestWidth, width), load)
}

// indexLoader reads an index object.
type indexLoader func(*IndexRef) (*indexObject, error)

// compact applies a compaction mark to the step's manifest.
func (st *Step) compact(mark *entry.MarkPayload, load indexLoader) (err error) {
	m := st.Manifest
	if c := mark.Compaction; !c.Valid() || c.Goal > m.NextOffset || c.Goal < m.compactionGoal() {
		return meta.Errorf(meta.ErrCorrupt, "mark at LSN %d of %s: compaction up to offset %d does not fit an archive that ends at %d", m.Mark, m.Shard, c.Goal, m.NextOffset)
	}
	if m.Compaction = mark.Compaction; mark.Segment == nil {
		return nil
	}
	if err := m.owns(mark.Segment); err != nil {
		return err
	}
	m.Older, m.Segments, err = st.substitute(m.Older, m.Segments, mark, load)
	return err
}

// substitute returns the lists of a manifest or an index object with the mark's segment in the
// place of its inputs. It adds a changed copy of each index object on the path to the step.
func (st *Step) substitute(indexes []IndexRef, segments []meta.SegmentRef, mark *entry.MarkPayload, load indexLoader) ([]IndexRef, []meta.SegmentRef, error) {
	m, s := st.Manifest, mark.Segment
	i := searchIndexes(indexes, aboveOffset(s.NextOffset-1))
	if i == len(indexes) {
		segments, err := m.substitute(segments, mark)
		return indexes, segments, err
	}
	if load == nil {
		return nil, nil, meta.Invalidf("mark at LSN %d of %s changes index object %s: use Store.Next", m.Mark, m.Shard, indexes[i].Key)
	}
	old, err := load(&indexes[i])
	if err != nil {
		return nil, nil, err
	}
	x := &indexObject{Shard: m.Shard, ID: m.ID(), Depth: old.Depth}
	if x.Indexes, x.Segments, err = st.substitute(old.Indexes, old.Segments, mark, load); err != nil {
		return nil, nil, err
	}
	indexes = slices.Clone(indexes)
	indexes[i], err = st.add(x)
	return indexes, segments, err
}

// substitute returns a copy of a list with the mark's segment in the place of its inputs. The
// first inputs may have been trimmed since the compaction began.
func (m *Manifest) substitute(list []meta.SegmentRef, mark *entry.MarkPayload) ([]meta.SegmentRef, error) {
	if Unpacks(mark) {
		return m.substitutePacked(list, mark)
	}
	s, inputs := mark.Segment, mark.Inputs
	end := searchSegments(list, aboveOffset(s.NextOffset))
	at := max(0, end-len(inputs))
	listed := list[at:end]
	trimmed := len(inputs) - len(listed)
	if len(listed) == 0 || !slices.EqualFunc(listed, inputs[trimmed:], func(r meta.SegmentRef, key string) bool { return r.Key == key }) {
		return nil, m.bad(s, "its inputs are no longer in the manifest: %q", inputs)
	}
	first, last := &listed[0], &listed[len(listed)-1]
	begins := s.FirstLSN == first.FirstLSN && s.FirstOffset == first.FirstOffset
	if trimmed > 0 {
		begins = s.FirstOffset < first.FirstOffset && first.FirstOffset <= m.StartOffset
	}
	if !begins || s.NextLSN != last.NextLSN || s.NextOffset != last.NextOffset {
		return nil, m.bad(s, "it covers offsets [%d, %d): its inputs cover [%d, %d)", s.FirstOffset, s.NextOffset, first.FirstOffset, last.NextOffset)
	}
	return slices.Concat(list[:at], []meta.SegmentRef{*s}, list[end:]), nil
}

// compactionGoal returns the offset from which no segment is compacted.
func (m *Manifest) compactionGoal() meta.Offset {
	if m.Compaction == nil {
		return 0
	}
	return m.Compaction.Goal
}

// TrailingGap returns the offsets at the end of the compacted range that have no record. A
// consumer that has read everything may stand at their start. The manifest may be nil.
func (m *Manifest) TrailingGap() OffsetRange {
	if m == nil || m.Compaction == nil {
		return OffsetRange{}
	}
	return OffsetRange{m.Compaction.Last, m.Compaction.Clean}
}

// FindLast returns the offset from which a shard has n records up to a tail that is not below the
// end of the manifest, or the manifest's start offset if it has fewer.
func (s *Store) FindLast(ctx context.Context, m *Manifest, tail meta.Offset, n uint64) (meta.Offset, error) {
	lists, err := s.SegmentLists(ctx, m)
	if err != nil {
		return 0, err
	}
	compacted := slices.DeleteFunc(slices.Concat(lists...), func(ref meta.SegmentRef) bool { return ref.FirstOffset >= m.compactionGoal() })
	nextIndex, stop := iter.Pull2(scanBackward(ctx, s, compacted, nil, func(ctx context.Context, ref meta.SegmentRef) (*segment.Index, error) {
		return s.index(ctx, &ref)
	}))
	defer stop()
	at := tail // There are n records left to find below it.
	for _, ref := range slices.Backward(compacted) {
		if n <= uint64(at-ref.NextOffset) {
			break
		}
		n -= uint64(at - ref.NextOffset)
		x, err, _ := nextIndex()
		if err != nil {
			return 0, err
		}
		if n <= recordsOf(x) {
			at, err = s.findLastIn(ctx, &ref, x, n)
			return max(at, m.StartOffset), err
		}
		at, n = ref.FirstOffset, n-recordsOf(x)
	}
	return max(at-meta.Offset(min(n, uint64(at))), m.StartOffset), nil
}

// findLastIn returns the offset of the n-th record from the end of a segment.
func (s *Store) findLastIn(ctx context.Context, ref *meta.SegmentRef, x *segment.Index, n uint64) (meta.Offset, error) {
	load := func(ctx context.Context, k segment.Block) (runs []OffsetRange, _ error) {
		p, err := s.loadBlock(ctx, ref, &k)
		if err != nil {
			return nil, err
		}
		for e, err := range segment.Entries(p.Bytes) {
			run := OffsetRange{First: e.Offset}
			if err == nil {
				run.Next, err = segment.NextOffset(&e)
			}
			if err != nil {
				return nil, s.client.name(err, ref, k.At, int64(k.Len), k.FirstOffset, k.NextOffset)
			}
			runs = append(runs, run)
		}
		return runs, nil
	}
	for runs, err := range scanBackward(ctx, s, x.Blocks, func(k segment.Block) int64 { return int64(k.Len) }, load) {
		if err != nil {
			return 0, err
		}
		for _, run := range slices.Backward(runs) {
			if n <= uint64(run.Next-run.First) {
				return run.Next - meta.Offset(n), nil
			}
			n -= uint64(run.Next - run.First)
		}
	}
	return ref.FirstOffset, nil
}
