package entry

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta"
)

// MaxDeletes bounds the length of [Compaction.Deletes].
const MaxDeletes = 16

// compactionFollows is the value of a mark's "what follows" byte for a compaction mark.
const compactionFollows = 3

// Compaction says how far a shard's archive is compacted. It is of format level 2.
//
// A compaction mark archives nothing new, like a merge. It replaces the Compaction of the
// manifest. If it has a segment, that holds the surviving records of its 1 to [MaxInputs] inputs.
//
//	u64 clean | u64 goal | u64 records | u64 last | u32 count | count x (u64 below | i64 since) |
//	u32 count | count x (u16 length, key) | the segment, unless the count of keys is 0
type Compaction struct {
	// Clean is the offset below which every key has at most one record.
	Clean meta.Offset
	// Goal is the offset that Clean has to reach. No segment at or above it is compacted.
	Goal meta.Offset
	// Records is how many records survived below Clean.
	Records uint64
	// Last is the offset after the last of those records, or 0.
	Last meta.Offset
	// Deletes says since when the null values below Clean have been the only records of their
	// keys. It is ordered by offset. In a feed, it says when the last erasure of purged copies began, which needs
	// the feature "safe-defaults".
	Deletes []Deletes
}

// Deletes says that the older values of the null values below an offset were removed by a time.
type Deletes struct {
	Below meta.Offset
	Since meta.Micros
}

// Valid reports whether the offsets are in order.
func (c *Compaction) Valid() bool {
	var below meta.Offset
	for _, d := range c.Deletes {
		if d.Below <= below {
			return false
		}
		below = d.Below
	}
	return below <= c.Clean && c.Last <= c.Clean && c.Clean <= c.Goal && c.Goal <= meta.MaxOffset && len(c.Deletes) <= MaxDeletes
}

// appendCompaction encodes the end of a compaction mark.
func (p *MarkPayload) appendCompaction(b []byte) []byte {
	le, c := binary.LittleEndian, p.Compaction
	b = le.AppendUint64(append(b, compactionFollows), uint64(c.Clean))
	b = le.AppendUint64(le.AppendUint64(b, uint64(c.Goal)), c.Records)
	b = le.AppendUint32(le.AppendUint64(b, uint64(c.Last)), uint32(len(c.Deletes)))
	for _, d := range c.Deletes {
		b = le.AppendUint64(le.AppendUint64(b, uint64(d.Below)), uint64(d.Since))
	}
	b = le.AppendUint32(b, uint32(len(p.Inputs)))
	for _, key := range p.Inputs {
		b = AppendString16(b, key)
	}
	if p.Segment != nil {
		b = AppendSegmentRef(b, p.Segment)
	}
	return b
}

// decodeCompaction reads the end of a compaction mark.
func (p *MarkPayload) decodeCompaction(d *Decoder) error {
	c := &Compaction{Clean: meta.Offset(d.U64()), Goal: meta.Offset(d.U64()), Records: d.U64(), Last: meta.Offset(d.U64())}
	for range d.Length32(MaxDeletes) {
		c.Deletes = append(c.Deletes, Deletes{Below: meta.Offset(d.U64()), Since: meta.Micros(d.U64())})
	}
	for range d.Length32(MaxInputs) {
		p.Inputs = append(p.Inputs, d.String16(maxKey))
	}
	if p.Compaction = c; len(p.Inputs) > 0 {
		p.Segment = new(d.SegmentRef())
	}
	if d.Err() == nil && (!c.Valid() || p.End != p.Start || p.Segment != nil && (p.Segment.NextLSN > p.Start || p.Segment.NextOffset > c.Goal)) {
		d.Fail("the ranges of the compaction do not fit the range [%d, %d)", p.Start, p.End)
	}
	return d.Finish("archive mark")
}
