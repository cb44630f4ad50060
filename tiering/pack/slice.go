package pack

import (
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/tiering/segment"
)

// blockSize is the size after which a block of batches ends.
const blockSize = segment.DefaultBlockSize

// Slice is a whole, verified slice in memory. It is read-only.
type Slice struct {
	Entry
	Records []byte // the blocks, one after another
	State   []byte
}

// NewSlice makes a slice of log entries, which may be nil. Commands are left out. The batches
// must have consecutive offsets and end at h.NextOffset, or the error is a [meta.ErrCorrupt].
//
// NewSlice sets FirstOffset, FirstTime and LastTime, and FirstMark if that is 0. The batches are
// copied, but the state and the row are not.
func NewSlice(h Header, entries iter.Seq2[entry.Entry, error], state []byte) (*Slice, error) {
	return NewSliceIn(nil, h, entries, state)
}

// NewSliceIn is [NewSlice], but copies the batches into room if they fit its capacity.
func NewSliceIn(room []byte, h Header, entries iter.Seq2[entry.Entry, error], state []byte) (*Slice, error) {
	s := &Slice{Entry: Entry{Header: h}, Records: room[:0]}
	s.FirstOffset, s.FirstTime, s.LastTime = h.NextOffset, 0, 0
	if s.FirstMark == 0 {
		s.FirstMark = s.Mark
	}
	if entries != nil {
		for e, err := range entries {
			if err == nil && e.Kind == entry.Batch {
				err = s.add(&e)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	if n := len(s.Blocks); n > 0 && s.Blocks[n-1].NextOffset != h.NextOffset {
		return nil, meta.Errorf(meta.ErrCorrupt, "slice of mark %d of %s: its batches end at offset %d, want %d", h.Mark, h.Shard, s.Blocks[n-1].NextOffset, h.NextOffset)
	}
	if len(state) > 0 {
		s.State = state
	}
	s.StateLen = uint32(min(len(state), entry.MaxPayload+1))
	if err := s.Validate(); err != nil {
		return nil, err
	}
	s.StateCRC = s.checksum(state)
	for i, rest := 0, s.Records; i < len(s.Blocks); i++ {
		k := &s.Blocks[i]
		k.CRC, rest = s.checksum(rest[:k.Len]), rest[k.Len:]
	}
	return s, nil
}

func (s *Slice) add(e *entry.Entry) error {
	next, err := segment.NextOffset(e)
	if err != nil {
		return err
	}
	n := len(s.Blocks)
	switch {
	case n == 0:
		s.FirstOffset, s.FirstTime = e.Offset, e.Time
	case e.Offset != s.Blocks[n-1].NextOffset || e.Time < s.LastTime:
		return meta.Errorf(meta.ErrCorrupt, "slice of mark %d of %s: the batch at offset %d with append time %d does not continue offset %d and time %d",
			s.Mark, s.Shard, e.Offset, e.Time, s.Blocks[n-1].NextOffset, s.LastTime)
	}
	if len(s.Records)+e.Size() > MaxSize {
		return meta.Invalidf("slice of mark %d of %s: its records exceed the %d bytes of a pack", s.Mark, s.Shard, MaxSize)
	}
	if n == 0 || int(s.Blocks[n-1].Len)+e.Size() > blockSize {
		s.Blocks = append(s.Blocks, Block{})
	}
	k := &s.Blocks[len(s.Blocks)-1]
	k.Len, k.NextOffset, k.LastTime = k.Len+uint32(e.Size()), next, e.Time
	s.Records, s.LastTime = e.Append(s.Records), e.Time
	return nil
}

// Open verifies a slice's body, the [Entry.BodyLen] bytes at e.At. The slice aliases body. Errors
// are [meta.ErrCorrupt].
func (e *Entry) Open(body []byte) (*Slice, error) {
	if int64(len(body)) != e.BodyLen() {
		return nil, meta.Errorf(meta.ErrCorrupt, "slice of mark %d of %s has %d bytes, want %d", e.Mark, e.Shard, len(body), e.BodyLen())
	}
	rest := body
	for i, k := range e.Blocks {
		if err := e.VerifyBlock(i, rest[:k.Len]); err != nil {
			return nil, err
		}
		rest = rest[k.Len:]
	}
	if err := e.VerifyState(rest); err != nil {
		return nil, err
	}
	s := &Slice{Entry: *e}
	if n := len(body) - len(rest); n > 0 {
		s.Records = body[:n:n]
	}
	if len(rest) > 0 {
		s.State = rest
	}
	return s, nil
}

// In is [Entry.Open] for the bytes of the whole pack.
func (e *Entry) In(pack []byte) (*Slice, error) {
	size := int64(len(pack))
	return e.Open(pack[min(e.At, size):min(e.At+e.BodyLen(), size)])
}

// Batches yields the slice's batches. Their payloads alias the slice.
func (s *Slice) Batches() iter.Seq2[entry.Entry, error] { return segment.Entries(s.Records) }

// Join makes one slice of one or more slices of a shard and lineage, oldest first. It keeps the
// batches that end above an offset, which must be consecutive, and the last slice's state if
// keepState is set. Errors are those of [NewSlice].
//
// If it drops the first records of a lineage, the slice loses its parent. [Origin] would otherwise
// let the earlier lineage's discarded records stand in for them.
func Join(inputs []*Slice, from meta.Offset, keepState bool) (*Slice, error) {
	if len(inputs) == 0 {
		return nil, meta.Invalidf("no slices to join")
	}
	first, last := inputs[0], inputs[len(inputs)-1]
	for i, s := range inputs[1:] {
		before := inputs[i]
		if s.Shard != first.Shard || s.Lineage != first.Lineage || before.IsCut() || s.FirstMark <= before.Mark || s.FirstOffset > max(before.NextOffset, from) {
			return nil, meta.Invalidf("the slice of mark %d of %s does not continue that of mark %d of %s", s.Mark, s.Shard, before.Mark, before.Shard)
		}
	}
	h, state := last.Header, last.State
	h.FirstMark, h.Parent, h.FirstLSN = first.FirstMark, first.Parent, first.FirstLSN
	if !keepState {
		h.Stateless, state = true, nil
	}
	joined, err := NewSlice(h, func(yield func(entry.Entry, error) bool) {
		for _, s := range inputs {
			for e, err := range s.Batches() {
				var next meta.Offset
				if err == nil {
					next, err = segment.NextOffset(&e)
				}
				if (err != nil || next > from) && !yield(e, err) {
					return
				}
			}
		}
	}, state)
	if err == nil && joined.FirstOffset != first.FirstOffset && h.Parent.Lineage != h.Lineage {
		joined.Parent = MarkID{}
	}
	return joined, err
}

// HeaderOnly returns the entry without its records and its state. It still links its lineage to an earlier one.
func (e *Entry) HeaderOnly() Entry {
	out := Entry{Header: e.Header, Pack: e.Pack, At: e.At}
	out.NextOffset, out.StartOffset = e.FirstOffset, min(e.StartOffset, e.FirstOffset)
	out.FirstTime, out.LastTime, out.Stateless = 0, 0, true
	out.StateCRC = out.checksum(nil)
	return out
}
