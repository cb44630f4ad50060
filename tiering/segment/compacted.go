package segment

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// compactedVersion is the layout of a compacted segment. It belongs to format level 2.
const compactedVersion = 2

// Compaction describes a compacted segment. Such a segment covers the ranges of the segments that
// it replaces, although it holds only some of their records, or none. An offset of its range that
// is in no batch was removed on purpose. The parts of a split batch share one LSN.
type Compaction struct {
	FirstOffset, NextOffset meta.Offset
	FirstTime, LastTime     meta.Micros
	FirstEpoch, LastEpoch   meta.Epoch

	// Mark is that of the manifest which the compaction read.
	Mark meta.LSN
	// Horizon is the offset below which all records lie that have replaced the removed ones.
	Horizon meta.Offset
}

func (x *Index) version() uint16 {
	if x.Compaction != nil {
		return compactedVersion
	}
	return Version
}

func checkVersion(v uint16) error {
	if v != Version && v != compactedVersion {
		return meta.Errorf(meta.ErrFormatLevel, "segment has version %d: this build reads up to %d; start a newer build", v, compactedVersion+withCreateTimes)
	}
	return nil
}

// lsnStep is the least difference between the LSNs of two consecutive entries.
func (x *Index) lsnStep() meta.LSN {
	if x.Compaction != nil {
		return 0
	}
	return 1
}

// cover gives a compacted segment the ranges of its inputs.
func (x *Index) cover() error {
	c := x.Compaction
	x.FirstOffset, x.NextOffset = c.FirstOffset, c.NextOffset
	x.FirstTime, x.LastTime = c.FirstTime, c.LastTime
	x.FirstEpoch, x.LastEpoch = c.FirstEpoch, c.LastEpoch
	return x.validate()
}

func (x *Index) appendCompaction(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(b, uint64(x.Compaction.Mark))
	return le.AppendUint64(le.AppendUint64(b, uint64(x.Compaction.Horizon)), x.Records)
}

func (x *Index) decodeCompaction(d *entry.Decoder) {
	*x.Compaction = Compaction{
		FirstOffset: x.FirstOffset, NextOffset: x.NextOffset, FirstTime: x.FirstTime, LastTime: x.LastTime,
		FirstEpoch: x.FirstEpoch, LastEpoch: x.LastEpoch, Mark: meta.LSN(d.U64()), Horizon: meta.Offset(d.U64()),
	}
	x.Records = d.U64()
}
