package participant

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const (
	fixedSize = 3*8 + 2*stampSize + 4*4 + maxEnded*2*stampSize
	openSize  = MarkerSize + 2*8 + 4
	// BeginBytes is the most that a begin entry adds to [State.Bytes].
	BeginBytes = fixedSize + openSize
)

// PositionBytes returns the most that a position takes in a state, while it waits and afterwards.
func PositionBytes(p *entry.GroupPayload) int { return 88 + len(p.Group) + len(p.Metadata) }

// measured completes a new state.
func (s *State) measured() *State {
	s.bytes = fixedSize + len(s.open)*openSize + len(s.aborted)*rangeSize + len(s.chunks)*chunkSize
	for _, o := range s.open {
		for _, p := range o.Positions {
			s.bytes += PositionBytes(p)
		}
	}
	return s
}

// AppendTo encodes a state that is not nil at the end of b.
//
//	u64 changed | u64 hidden | u64 forgotten | u64 x 2 floor | u64 x 2 last commit
//	u32 count | count x (u64 x 2 number | u64 x 2 decision)                                  ended
//	u32 count | count x (marker | u64 first | u64 next | u32 n | n x entry.GroupPayload)     open
//	u32 count | count x (u64 first | u64 next | u64 record | u32 checksum)                   chunks
//	u32 count | count x (u64 producer | u64 first | u64 next)                                aborted, as in a chunk
func (s *State) AppendTo(b []byte) []byte {
	le := binary.LittleEndian
	b = appendNumbers(b, uint64(s.changed), uint64(s.hidden), uint64(s.forgotten))
	b = appendNumbers(b, s.floor.Lineage, s.floor.Generation, s.lastCommit.Lineage, s.lastCommit.Generation)
	b = le.AppendUint32(b, uint32(len(s.ended)))
	for _, e := range s.ended {
		b = appendNumbers(b, e.number.Lineage, e.number.Generation, e.at.Lineage, e.at.Generation)
	}
	b = le.AppendUint32(b, uint32(len(s.open)))
	for _, o := range s.open {
		b = le.AppendUint32(appendNumbers(o.AppendTo(b), o.First, o.Next), uint32(len(o.Positions)))
		for _, p := range o.Positions {
			b = p.AppendTo(b)
		}
	}
	b = le.AppendUint32(b, uint32(len(s.chunks)))
	for _, c := range s.chunks {
		b = c.appendTo(b)
	}
	return s.aborted.appendTo(b)
}

// TakeState reads what [State.AppendTo] wrote of a shard that ends at tail.
func TakeState(d *entry.Decoder, tail meta.Offset) *State {
	s := &State{changed: meta.LSN(d.U64()), hidden: meta.Offset(d.U64()), forgotten: meta.Offset(d.U64()), floor: takeStamp(d), lastCommit: takeStamp(d)}
	for range d.Length32(maxEnded) {
		s.ended = append(s.ended, ended{takeStamp(d), takeStamp(d)})
	}
	for range d.Length32(d.Rest() / openSize) {
		o := &Open{Marker: takeMarker(d), First: meta.Offset(d.U64()), Next: meta.Offset(d.U64())}
		for n := d.Length32(d.Rest()); n > 0 && d.Err() == nil; n-- {
			o.Positions = append(o.Positions, new(d.GroupPayload()))
		}
		if o.Op != Begin || o.First > o.Next || o.Next > tail {
			d.Fail("the open transaction of producer %d has the offsets [%d, %d)", o.Producer.ID, o.First, o.Next)
		}
		s.open = append(s.open, o)
	}
	for range d.Length32(d.Rest() / chunkSize) {
		s.chunks = append(s.chunks, takeChunk(d))
	}
	s.aborted = takeRanges(d, tail)
	if max(s.hidden, s.forgotten) > tail {
		d.Fail("the state of transactions does not fit a shard that ends at offset %d", tail)
	}
	return s.measured()
}
