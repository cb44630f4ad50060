package segment

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta/entry"
)

// withCreateTimes is added to the version in the footer if the index has [Index.CreateTimes].
// These layouts belong to format level 2.
const withCreateTimes = 2

// kafkaMaxTimeAt is the position of the largest create time in the header of a batch.
const kafkaMaxTimeAt = 35

// footerVersion returns the version of the index. The header is written before the number of blocks
// is known, so its version does not tell of create times.
func (x *Index) footerVersion() uint16 {
	if x.CreateTimes != nil {
		return x.version() + withCreateTimes
	}
	return x.version()
}

// splitVersion is the inverse of footerVersion. It returns an unknown version as it is.
func splitVersion(footer uint16) (version uint16, createTimes bool) {
	if v := footer - withCreateTimes; v == Version || v == compactedVersion {
		return v, true
	}
	return footer, false
}

// largestCreateTime returns the largest create time of a batch that has passed [NextOffset].
func largestCreateTime(e *entry.Entry) int64 {
	return int64(binary.BigEndian.Uint64(e.Payload[kafkaMaxTimeAt:]))
}

// noteCreateTime adds a batch to the create time of the open block.
func (w *Writer) noteCreateTime(e *entry.Entry) {
	t, open := largestCreateTime(e), len(w.ix.Blocks)
	if open == len(w.ix.CreateTimes) {
		w.ix.CreateTimes = append(w.ix.CreateTimes, t)
	}
	w.ix.CreateTimes[open] = max(w.ix.CreateTimes[open], t)
}

func (x *Index) decodeCreateTimes(d *entry.Decoder) {
	x.CreateTimes = make([]int64, len(x.Blocks))
	for i := range x.CreateTimes {
		x.CreateTimes[i] = int64(d.U64())
	}
}
