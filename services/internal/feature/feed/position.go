package feed

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/replica"
)

// This file has what feeds store in the logs of shards, as the metadata of internal positions.

// closed is the floor of a position from which no copy has been sent.
const closed = meta.MaxOffset

// Position is what a source's shard stores of one feed.
//
//	u64 lineage | u64 archived | u64 floor
type Position struct {
	Next     meta.Offset  // The copies of all earlier records are archived.
	Lineage  meta.Lineage // Of the feed's shard, to which the following offsets refer. It is 0 before the first copy.
	Archived meta.Offset  // Those copies precede this offset.
	Floor    meta.Offset  // No copy of a record from Next on precedes this offset.
}

func (p Position) metadata() string {
	return string(appendNumbers(nil, uint64(p.Lineage), uint64(p.Archived), uint64(p.Floor)))
}

// position returns the stored position, and whether there is one.
func (st *State) position() (Position, bool) {
	if len(st.Stored.Metadata) < 3*8 {
		return Position{Floor: closed}, false
	}
	d := entry.NewDecoder([]byte(st.Stored.Metadata))
	return Position{st.Stored.Offset, meta.Lineage(d.U64()), meta.Offset(d.U64()), meta.Offset(d.U64())}, true
}

// unverified reports whether a source was restored since the position last referred to the feed.
func (p Position) unverified(source meta.Lineage) bool {
	return p.Archived > 0 && p.Lineage.Generation() < source.Generation()
}

// MissedPosition is the internal position in which a feed's shard stores its [Missed], and then its [counted].
const MissedPosition = entry.InternalGroup + "missed"

// Missed counts the records that left their sources before they were copied.
//
//	u64 deleted | u64 removed | u64 time | u16 length, source
type Missed struct {
	Deleted, Removed uint64
	Last             meta.Micros
	Source           string // Of the last one.
}

// Add adds other counts.
func (m *Missed) Add(o Missed) {
	m.Deleted, m.Removed = m.Deleted+o.Deleted, m.Removed+o.Removed
	if o.Last >= m.Last && o.Source != "" {
		m.Last, m.Source = o.Last, o.Source
	}
}

func (m Missed) metadata() string {
	return string(entry.AppendString16(appendNumbers(nil, m.Deleted, m.Removed, uint64(m.Last)), m.Source))
}

// MissedIn decodes [MissedPosition]. The counts are 0 for the zero position.
func MissedIn(p replica.Position) Missed {
	d := entry.NewDecoder([]byte(p.Metadata))
	return Missed{d.U64(), d.U64(), meta.Micros(d.U64()), d.String16(entry.MaxMetadata)}
}

// maxCounted is the most entries of a [counted], and countedSize the size of one.
const maxCounted, countedSize = 64, 16

// counted lists the deleted sources whose records were counted last, newest first. Several brokers report each,
// and the index may be lost in between.
//
//	n x (8 bytes of a hash of the source | u64 next offset)
type counted string

func countedIn(p replica.Position) counted {
	return counted(p.Metadata[min(len(MissedIn(p).metadata()), len(p.Metadata)):])
}

func (s Source) hash() []byte {
	sum := sha256.Sum256(appendNumbers([]byte(s.ID.Key()), uint64(s.Lineage)))
	return sum[:8]
}

// next returns the offset up to which a source is counted, or 0.
func (c counted) next(s Source) meta.Offset {
	for hash := counted(s.hash()); len(c) >= countedSize; c = c[countedSize:] {
		if c[:8] == hash {
			return meta.Offset(binary.LittleEndian.Uint64([]byte(c[8:countedSize])))
		}
	}
	return 0
}

func (c counted) with(s Source, next meta.Offset) counted {
	return counted(appendNumbers(s.hash(), uint64(next))) + c[:min(len(c), (maxCounted-1)*countedSize)]
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}
