package participant

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/sdk/batch"
)

// ChunkRanges is the number of aborted ranges from which they move out of the state.
const ChunkRanges = 1024

const rangeSize, chunkSize = 3 * 8, 3*8 + 4

// ChunkOwner stands for a group in the name of [ChunkStream]. No group can have this name.
const ChunkOwner = "aborted ranges"

// ChunkStream returns the name of the internal stream that holds the chunks of all shards of a stream. It is
// named like the dead letters of a queue, and so is deleted, restored and copied with its stream.
func ChunkStream(id meta.ShardID) meta.StreamName {
	return meta.DeadLetterStream(id.Stream, id.Incarnation, ChunkOwner)
}

// Range says that a producer's batches between two offsets are aborted.
type Range struct {
	Producer    int64
	First, Next meta.Offset
}

// Ranges are aborted ranges. Those of different producers may overlap.
type Ranges []Range

// Within returns a copy of the ranges, cut to the offsets from first up to next.
func (all Ranges) Within(first, next meta.Offset) (part Ranges) {
	for _, r := range all {
		r.First, r.Next = max(r.First, first), min(r.Next, next)
		if r.First < r.Next {
			part = append(part, r)
		}
	}
	return part
}

// Hide reports whether a stored batch is aborted.
func (all Ranges) Hide(e *entry.Entry) bool {
	if len(all) == 0 {
		return false
	}
	info, err := batch.Parse(e.Payload) // Whoever decodes the batch reports the error.
	next := e.Offset + meta.Offset(info.Count)
	return err == nil && slices.ContainsFunc(all, func(r Range) bool {
		return r.Producer == info.Producer.ID && r.First < next && e.Offset < r.Next
	})
}

func (all Ranges) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(all)))
	for _, r := range all {
		b = appendNumbers(b, meta.Offset(r.Producer), r.First, r.Next)
	}
	return b
}

func takeRanges(d *entry.Decoder, tail meta.Offset) Ranges {
	all := make(Ranges, d.Length32(d.Rest()/rangeSize))
	for i := range all {
		r := Range{int64(d.U64()), meta.Offset(d.U64()), meta.Offset(d.U64())}
		if r.Producer < 0 || r.First >= r.Next || r.Next > tail || i > 0 && r.First <= all[i-1].First {
			d.Fail("the aborted range [%d, %d) of producer %d is not valid", r.First, r.Next, r.Producer)
		}
		all[i] = r
	}
	return all
}

// Chunk names a record of [ChunkStream], whose value is a list of ranges.
type Chunk struct {
	First, Next meta.Offset // Its ranges count only between these offsets.
	Record      meta.Offset
	CRC         uint32
}

func (c Chunk) appendTo(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(appendNumbers(b, c.First, c.Next, c.Record), c.CRC)
}

func takeChunk(d *entry.Decoder) Chunk {
	return Chunk{meta.Offset(d.U64()), meta.Offset(d.U64()), meta.Offset(d.U64()), d.U32()}
}

// Decode reads the value of the chunk's record. Errors are [meta.ErrCorrupt].
func (c Chunk) Decode(value []byte) (Ranges, error) {
	d := entry.NewDecoder(value)
	if got := crc.Sum(value); got != c.CRC {
		d.Fail("checksum mismatch: got %08x, want %08x", got, c.CRC)
	}
	return takeRanges(d, meta.MaxOffset).Within(c.First, c.Next), d.Finish("aborted ranges")
}

// HasChunks reports whether the state needs [ChunkStream].
func (s *State) HasChunks() bool { return len(s.value().chunks) > 0 }

// ChunkGroup divides the state's chunks into groups of n neighbours, and returns the group that has a
// chunk, if any. It is read-only.
func (s *State) ChunkGroup(c Chunk, n int) []Chunk {
	for group := range slices.Chunk(s.value().chunks, n) {
		if slices.Contains(group, c) {
			return group
		}
	}
	return nil
}

// Aborted returns the aborted ranges between two offsets. It calls load for the chunks that it needs.
func (s *State) Aborted(first, next meta.Offset, load func(Chunk) (Ranges, error)) (Ranges, error) {
	if s == nil {
		return nil, nil
	}
	found := s.aborted.Within(first, next)
	for _, c := range s.chunks {
		if c.First < next && first < c.Next {
			more, err := load(c)
			if err != nil {
				return nil, err
			}
			found = append(found, more.Within(first, next)...)
		}
	}
	return found, nil
}

// Clean reports whether the records between two offsets are known to be neither open nor aborted.
func (s *State) Clean(first, next meta.Offset) bool {
	found, err := s.Aborted(first, next, func(Chunk) (Ranges, error) { return nil, ErrPending })
	return err == nil && len(found) == 0 && s.Stable(next) == next
}

// SpillDue reports whether the state has enough ranges for a chunk. No later abort can come between them.
func (s *State) SpillDue() bool { return s.CanSpill(ChunkRanges) }

// CanSpill is [State.SpillDue] for a chunk of n ranges.
func (s *State) CanSpill(n int) bool {
	return s != nil && len(s.aborted) >= n && s.aborted[n-1].First < s.Stable(meta.MaxOffset)
}

// NextSpill returns the value of a chunk of the first n ranges, and the entry that replaces them. The caller
// stores the value and sets [Chunk.Record].
func (s *State) NextSpill(n int) ([]byte, *Entry) {
	ranges := s.aborted[:n]
	value := ranges.appendTo(nil)
	e := &Entry{Marker: Marker{Op: Spill}, Below: ranges[n-1].First + 1, Chunk: Chunk{First: ranges[0].First, CRC: crc.Sum(value)}}
	for _, r := range ranges {
		e.Chunk.Next = max(e.Chunk.Next, r.Next)
	}
	return value, e
}

// SpanOfLast returns how many offsets before the tail hold n records that are neither open nor aborted. They
// hold more if other producers' records are between those of such a transaction.
func (s *State) SpanOfLast(n, tail meta.Offset, load func(Chunk) (Ranges, error)) (meta.Offset, error) {
	for window := n; s != nil && n > 0; window *= 2 {
		first := tail - min(window, tail)
		hidden, err := s.Aborted(first, tail, load)
		if err != nil {
			return 0, err
		}
		for _, o := range s.open {
			hidden = append(hidden, Range{First: o.First, Next: o.Next})
		}
		slices.SortFunc(hidden, func(a, b Range) int { return cmp.Compare(b.Next, a.Next) })
		at, left := tail, n
		for _, r := range hidden {
			between := at - min(at, r.Next)
			if between >= left {
				break
			}
			at, left = min(at, r.First), left-between
		}
		if at -= min(at, left); at >= first {
			return tail - at, nil
		}
	}
	return n, nil
}
