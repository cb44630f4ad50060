package participant

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Producer is the producer id and epoch of a transaction's batches.
type Producer struct {
	ID    int64 `json:"id"`
	Epoch int16 `json:"epoch"`
}

// Op says what an entry of the kind [entry.Transaction] does.
type Op uint8

// The operations. The numbers are stored.
const (
	Begin    Op = iota + 1
	Commit      // The leader has stored the transaction's positions just before.
	Abort       // The transaction's records become an aborted range.
	Position    // A position waits for the end of the transaction.
	Spill       // A chunk replaces aborted ranges.
)

// Marker is what the coordinator says of a transaction. Its stamps are the lineage of the coordinator's log,
// and a clock that every change advances.
type Marker struct {
	Op       Op
	Producer Producer
	Number   entry.Stamp  // It names the transaction: the clock at which it was opened.
	At       entry.Stamp  // The clock of the decision or, to begin, any at which it was open.
	Lineage  meta.Lineage // The shard's own, which its leader adds to a begin marker.
}

// MarkerSize is the length of an encoded [Marker].
const MarkerSize = 1 + 8 + 2 + 2*stampSize + 8

const stampSize = 16

// Ends reports whether the marker commits or aborts.
func (m Marker) Ends() bool { return m.Op == Commit || m.Op == Abort }

// AppendTo encodes the marker at the end of b.
//
//	u8 operation | u16 epoch | u64 producer | u64 x 2 number | u64 x 2 at | u64 lineage
func (m Marker) AppendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint16(append(b, byte(m.Op)), uint16(m.Producer.Epoch))
	return appendNumbers(b, uint64(m.Producer.ID), m.Number.Lineage, m.Number.Generation, m.At.Lineage, m.At.Generation, uint64(m.Lineage))
}

func appendNumbers[T ~uint64](b []byte, numbers ...T) []byte {
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))
	}
	return b
}

func takeStamp(d *entry.Decoder) entry.Stamp {
	return entry.Stamp{Lineage: d.U64(), Generation: d.U64()}
}

func takeMarker(d *entry.Decoder) Marker {
	m := Marker{
		Op: Op(d.U8()), Producer: Producer{Epoch: int16(d.U16()), ID: int64(d.U64())},
		Number: takeStamp(d), At: takeStamp(d), Lineage: meta.Lineage(d.U64()),
	}
	if m.Op < Begin || m.Op > Spill || m.Producer.ID < 0 || m.Producer.Epoch < 0 {
		d.Fail("operation %d of producer %d, epoch %d is not valid", m.Op, m.Producer.ID, m.Producer.Epoch)
	}
	return m
}

// DecodeMarker reads what [Marker.AppendTo] wrote. Errors are [meta.ErrCorrupt].
func DecodeMarker(b []byte) (Marker, error) {
	d := entry.NewDecoder(b)
	m := takeMarker(d)
	return m, d.Finish("transaction marker")
}

// Entry is the payload of an entry of the kind [entry.Transaction].
//
//	marker | for Position: entry.GroupPayload | for Spill: u64 below, chunk
type Entry struct {
	Marker
	Position *entry.GroupPayload
	Below    meta.Offset // The chunk has all ranges that begin below it.
	Chunk    Chunk
}

// AppendTo encodes the payload at the end of b.
func (e *Entry) AppendTo(b []byte) []byte {
	switch b = e.Marker.AppendTo(b); e.Op {
	case Position:
		return e.Position.AppendTo(b)
	case Spill:
		return e.Chunk.appendTo(appendNumbers(b, e.Below))
	}
	return b
}

// TakeEntry reads what [Entry.AppendTo] wrote.
func TakeEntry(d *entry.Decoder) *Entry {
	e := &Entry{Marker: takeMarker(d)}
	switch e.Op {
	case Position:
		e.Position = new(d.GroupPayload())
	case Spill:
		e.Below, e.Chunk = meta.Offset(d.U64()), takeChunk(d)
	}
	return e
}
