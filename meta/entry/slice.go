package entry

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta"
)

// sliceFollows is the value of a mark's "what follows" byte for a slice mark.
const sliceFollows = 4

// Slice says that a mark's range goes into a pack, an object that many shards share. It is of
// format level 2.
//
// A slice mark is committed before its records are uploaded, and names no object. Its confirmation
// says that the slice is in the bucket. The mark has no manifest of its own, so it names the newest
// one. If Start equals End, the slice only repeats the start offset and the state of its parent.
//
//	u64 first offset | u64 next offset | u64 parent lineage | u64 manifest lineage | u64 manifest mark
type Slice struct {
	// FirstOffset and NextOffset bound the records of the range, including those that are trimmed.
	FirstOffset, NextOffset meta.Offset
	// ParentLineage is the lineage of [MarkPayload.Parent], or 0 if there is no parent.
	ParentLineage meta.Lineage
	// ManifestLineage and ManifestMark name the newest manifest object before this mark. Both are 0
	// if the shard has none.
	ManifestLineage meta.Lineage
	ManifestMark    meta.LSN
}

// NextOffset returns the offset after the records of the mark's segment or slice, or 0 if it has neither.
func (p *MarkPayload) NextOffset() meta.Offset {
	switch {
	case p.Slice != nil:
		return p.Slice.NextOffset
	case p.Segment != nil:
		return p.Segment.NextOffset
	}
	return 0
}

// appendSlice encodes the end of a slice mark.
func (p *MarkPayload) appendSlice(b []byte) []byte {
	s := p.Slice
	b = append(b, sliceFollows)
	for _, n := range [...]uint64{uint64(s.FirstOffset), uint64(s.NextOffset), uint64(s.ParentLineage), uint64(s.ManifestLineage), uint64(s.ManifestMark)} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// decodeSlice reads the end of a slice mark.
func (p *MarkPayload) decodeSlice(d *Decoder) error {
	s := &Slice{
		FirstOffset: meta.Offset(d.U64()), NextOffset: meta.Offset(d.U64()), ParentLineage: meta.Lineage(d.U64()),
		ManifestLineage: meta.Lineage(d.U64()), ManifestMark: meta.LSN(d.U64()),
	}
	p.Slice = s
	switch {
	case d.Err() != nil:
	case p.End < p.Start, s.NextOffset < s.FirstOffset, s.NextOffset > meta.MaxOffset, p.StartOffset > s.NextOffset,
		p.End == p.Start && s.NextOffset != s.FirstOffset:
		d.Fail("the offsets [%d, %d) of the slice do not fit the range [%d, %d) with start offset %d", s.FirstOffset, s.NextOffset, p.Start, p.End, p.StartOffset)
	case s.ManifestLineage > s.ParentLineage, p.Parent == 0 && (s.ParentLineage != 0 || s.ManifestMark != 0):
		d.Fail("the manifest of mark %d does not precede the parent mark %d", s.ManifestMark, p.Parent)
	}
	return d.Finish("archive mark")
}
