package pack

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
)

// MarkID names an archive mark of a shard, whether it has a slice or a manifest. The zero value
// names none. It converts to and from tiering.ManifestID.
type MarkID struct {
	Lineage meta.Lineage
	Mark    meta.LSN
}

// IsZero reports whether id names no mark.
func (id MarkID) IsZero() bool { return id == MarkID{} }

// Compare orders marks by lineage and LSN.
func (id MarkID) Compare(o MarkID) int {
	return cmp.Or(cmp.Compare(id.Lineage, o.Lineage), cmp.Compare(id.Mark, o.Mark))
}

// Header describes a slice: the records that one or more consecutive marks archived, and the
// shard as of the last of those marks.
//
// A cut has no marks, records or state. Its Parent is the mark that its lineage continues, and
// FirstOffset and NextOffset are both the next offset at that mark. [Cut] makes one.
type Header struct {
	Shard   meta.ShardID
	Lineage meta.Lineage
	// FirstMark and Mark are the LSNs of the first and the last mark. They differ only in a
	// joined slice, and are 0 in a cut.
	FirstMark, Mark meta.LSN
	Parent          MarkID // the mark that FirstMark continues; zero for the shard's first, and see [Join]
	Stored          MarkID // the newest mark before Mark that has a manifest; zero if none has

	Epoch  meta.Epoch      // of Mark
	Level  uint16          // format level
	Vector meta.EpochStart // the pair that covers NextLSN-1; zero if NextLSN is 1

	FirstLSN, NextLSN       meta.LSN    // the archived end before FirstMark and after Mark
	FirstOffset, NextOffset meta.Offset // the records that the slice holds; equal if it holds none
	FirstTime, LastTime     meta.Micros // append times of the first and last batch; 0 if there is none
	StartOffset             meta.Offset // the shard's start offset at Mark

	// Stateless says that the state was dropped because no one needs Mark any more. Such a slice
	// provides records only. It is set in a cut.
	Stateless bool
	Row       []byte // the stream's catalog row at Mark; opaque
}

// Cut returns the header of the cut with which a lineage continues a mark that ends at an offset.
// The parent is zero if the lineage begins without an archive.
func Cut(shard meta.ShardID, lineage meta.Lineage, parent MarkID, next meta.Offset) Header {
	return Header{Shard: shard, Lineage: lineage, Parent: parent, FirstOffset: next, NextOffset: next, Stateless: true}
}

// IsCut reports whether the slice is a cut.
func (h *Header) IsCut() bool { return h.Mark == 0 }

// ID returns the slice's last mark.
func (h *Header) ID() MarkID { return MarkID{h.Lineage, h.Mark} }

// Compare orders headers by shard, lineage, last mark and first mark. A cut is the first of its lineage.
func (h *Header) Compare(o *Header) int {
	if c := h.Shard.Compare(o.Shard); c != 0 {
		return c
	}
	return cmp.Or(h.ID().Compare(o.ID()), cmp.Compare(h.FirstMark, o.FirstMark))
}

func (h *Header) validate() error {
	if err := h.Shard.Stream.Validate(); err != nil {
		return err
	}
	switch {
	case h.Shard.Incarnation == 0 || h.Shard.Shard >= meta.ShardLimit:
		return errors.New("its incarnation or shard number is out of range")
	case h.FirstOffset > h.NextOffset || h.NextOffset > meta.MaxOffset || h.StartOffset > h.NextOffset:
		return fmt.Errorf("it holds offsets [%d, %d) with start offset %d", h.FirstOffset, h.NextOffset, h.StartOffset)
	case h.FirstTime > h.LastTime || h.FirstLSN > h.NextLSN || h.FirstMark > h.Mark:
		return errors.New("its append times, LSNs or marks go backwards")
	case len(h.Row) > entry.MaxPayload:
		return fmt.Errorf("its row has %d bytes", len(h.Row))
	case h.IsCut():
		if h.FirstOffset != h.NextOffset || !h.Stateless || !h.Parent.IsZero() && h.Parent.Lineage >= h.Lineage {
			return errors.New("a cut must have no records and no state, and continue an earlier lineage")
		}
	case h.FirstMark == 0 || h.NextLSN == 0 || h.NextLSN > h.Mark:
		return fmt.Errorf("its first mark is %d and its archived end %d", h.FirstMark, h.NextLSN)
	case h.Parent.Compare(MarkID{h.Lineage, h.FirstMark}) >= 0 || h.Stored.Compare(h.ID()) >= 0:
		return errors.New("its parent or its manifest does not precede it")
	}
	return nil
}

// Block is a run of a slice's batches: the unit of checksums and of ranged reads.
type Block struct {
	Len        uint32
	CRC        uint32      // of the shard's identity and the block's bytes
	NextOffset meta.Offset // the offset after its last record
	LastTime   meta.Micros // the append time of its last batch
}

// Entry is a slice's header and address, as directories and index parts hold it. It is read-only.
type Entry struct {
	Header
	// Pack is zero for a slice that is in no pack yet, and for a cut that only the index holds.
	Pack     Key
	At       int64 // where the first block begins in the pack; the others and the state follow it
	Blocks   []Block
	StateLen uint32
	StateCRC uint32 // of the shard's identity and the state
}

// RecordBytes returns the size of the slice's blocks.
func (e *Entry) RecordBytes() int64 { return e.BlockAt(len(e.Blocks)) - e.At }

// BodyLen returns the size of the slice's blocks and state.
func (e *Entry) BodyLen() int64 { return e.RecordBytes() + int64(e.StateLen) }

// Size returns an upper bound of the bytes that the slice adds to a pack. It is tight for all but
// the smallest slices. Slices fit one pack if their sizes add up to at most [MaxSize].
func (e *Entry) Size() int64 {
	return e.BodyLen() + frameOverhead + 2*int64(e.encodedSize()) + int64(tableRowSize(e.Shard))
}

// BlockAt returns where a block begins in the pack. For len(e.Blocks) it is where the state begins.
func (e *Entry) BlockAt(i int) int64 {
	at := e.At
	for _, k := range e.Blocks[:i] {
		at += int64(k.Len)
	}
	return at
}

// BlockOffset returns the first offset of a block.
func (e *Entry) BlockOffset(i int) meta.Offset {
	if i == 0 {
		return e.FirstOffset
	}
	return e.Blocks[i-1].NextOffset
}

// VerifyBlock checks that data is a block of this slice and of its shard. Errors are [meta.ErrCorrupt].
func (e *Entry) VerifyBlock(i int, data []byte) error {
	return e.verify("block", data, e.Blocks[i].Len, e.Blocks[i].CRC)
}

// VerifyState is [Entry.VerifyBlock] for the state.
func (e *Entry) VerifyState(data []byte) error {
	return e.verify("state", data, e.StateLen, e.StateCRC)
}

func (e *Entry) verify(what string, data []byte, length, want uint32) error {
	if len(data) != int(length) {
		return meta.Errorf(meta.ErrCorrupt, "%s of the slice of mark %d of %s has %d bytes, want %d", what, e.Mark, e.Shard, len(data), length)
	}
	if got := e.checksum(data); got != want {
		return meta.Errorf(meta.ErrCorrupt, "%s of the slice of mark %d of %s: checksum mismatch: got %08x, want %08x", what, e.Mark, e.Shard, got, want)
	}
	return nil
}

// checksum covers the shard's identity, so that the bytes of one shard do not verify as another's.
func (h *Header) checksum(data []byte) uint32 {
	return crc.Update(crc.Sum(appendShard(nil, h.Shard)), data)
}

// Validate checks that the entry's fields agree with each other. Errors are [meta.ErrInvalid].
func (e *Entry) Validate() error {
	if err := e.validate(); err != nil {
		return meta.Invalidf("slice of mark %d of %s: %v", e.Mark, e.Shard, err)
	}
	return nil
}

func (e *Entry) validate() error {
	if err := e.Header.validate(); err != nil {
		return err
	}
	offset, time := e.FirstOffset, e.FirstTime
	for i, k := range e.Blocks {
		if k.Len == 0 || k.NextOffset <= offset || k.LastTime < time {
			return fmt.Errorf("block %d does not continue its predecessor", i)
		}
		offset, time = k.NextOffset, k.LastTime
	}
	switch {
	case offset != e.NextOffset || time != e.LastTime:
		return fmt.Errorf("its blocks end at offset %d and time %d, want %d and %d", offset, time, e.NextOffset, e.LastTime)
	case e.StateLen > entry.MaxPayload || e.Stateless && e.StateLen > 0:
		return fmt.Errorf("it cannot have a state of %d bytes", e.StateLen)
	case e.At < 0 || e.At > maxObject || e.At+e.BodyLen() > maxObject:
		return fmt.Errorf("%d bytes at offset %d exceed the size of a pack", e.BodyLen(), e.At)
	case !e.Pack.IsZero() && !e.Pack.Kind.IsPack():
		return fmt.Errorf("its address is an object of kind %d", e.Pack.Kind)
	}
	return nil
}

// Sort puts entries in the order of directories and index parts.
func Sort(entries []Entry) {
	slices.SortStableFunc(entries, func(a, b Entry) int { return a.Compare(&b.Header) })
}

// Of returns the entries of one shard out of sorted entries.
func Of(entries []Entry, shard meta.ShardID) []Entry {
	from := sort.Search(len(entries), func(i int) bool { return entries[i].Shard.Compare(shard) >= 0 })
	to := from
	for to < len(entries) && entries[to].Shard == shard {
		to++
	}
	return entries[from:to:to]
}

// Flags of an encoded entry.
const (
	flagSameShard = 1 << iota // the shard is that of the previous entry, and is omitted
	flagSameRow               // likewise the row
	flagStateless
	flagPack // the key of the pack follows
	allFlags = 1<<iota - 1
)

const (
	fixedEntrySize = 1 + 2 + 18*8 + 4 + 3*4
	keySize        = 4 + 1 + 8 + 16
	blockRefSize   = 4 + 4 + 8 + 8
)

// encodedSize is the most that append adds.
func (e *Entry) encodedSize() int {
	return fixedEntrySize + keySize + shardSize(e.Shard) + len(e.Row) + blockRefSize*len(e.Blocks)
}

// append encodes the entry after another one, which is nil for the first.
func (e *Entry) append(b []byte, previous *Entry) []byte {
	le := binary.LittleEndian
	flagsAt := len(b)
	b = append(b, 0)
	if previous != nil && previous.Shard == e.Shard {
		b[flagsAt] |= flagSameShard
	} else {
		b = appendShard(b, e.Shard)
	}
	if previous != nil && slices.Equal(previous.Row, e.Row) {
		b[flagsAt] |= flagSameRow
	} else {
		b = append(le.AppendUint32(b, uint32(len(e.Row))), e.Row...)
	}
	if e.Stateless {
		b[flagsAt] |= flagStateless
	}
	if k := e.Pack; !k.IsZero() {
		b[flagsAt] |= flagPack
		b = append(le.AppendUint32(b, k.Generation), byte(k.Kind))
		b = append(le.AppendUint64(b, k.Number), k.ID[:]...)
	}
	b = le.AppendUint16(b, e.Level)
	for _, n := range [...]uint64{
		uint64(e.Lineage), uint64(e.FirstMark), uint64(e.Mark),
		uint64(e.Parent.Lineage), uint64(e.Parent.Mark), uint64(e.Stored.Lineage), uint64(e.Stored.Mark),
		uint64(e.Epoch), uint64(e.Vector.Epoch), uint64(e.Vector.LSN), uint64(e.FirstLSN), uint64(e.NextLSN),
		uint64(e.FirstOffset), uint64(e.NextOffset), uint64(e.FirstTime), uint64(e.LastTime), uint64(e.StartOffset),
		uint64(e.At),
	} {
		b = le.AppendUint64(b, n)
	}
	b = le.AppendUint32(le.AppendUint32(b, e.StateLen), e.StateCRC)
	b = le.AppendUint32(b, uint32(len(e.Blocks)))
	for _, k := range e.Blocks {
		b = le.AppendUint32(le.AppendUint32(b, k.Len), k.CRC)
		b = le.AppendUint64(le.AppendUint64(b, uint64(k.NextOffset)), uint64(k.LastTime))
	}
	return b
}

// decodeEntry is the inverse of [Entry.append]. The entry does not alias the decoder's bytes.
func decodeEntry(d *entry.Decoder, previous *Entry) (e Entry) {
	flags := d.U8()
	if flags&^allFlags != 0 || previous == nil && flags&(flagSameShard|flagSameRow) != 0 {
		d.Fail("invalid flags %#x", flags)
		return e
	}
	if flags&flagSameShard != 0 {
		e.Shard = previous.Shard
	} else {
		e.Shard = decodeShard(d)
	}
	if flags&flagSameRow != 0 {
		e.Row = previous.Row
	} else {
		e.Row = append(e.Row, d.Bytes(d.Length32(entry.MaxPayload))...)
	}
	e.Stateless = flags&flagStateless != 0
	if flags&flagPack != 0 {
		e.Pack = Key{Generation: d.U32(), Kind: Kind(d.U8()), Number: d.U64()}
		copy(e.Pack.ID[:], d.Bytes(len(e.Pack.ID)))
	}
	e.Level = d.U16()
	e.Lineage, e.FirstMark, e.Mark = meta.Lineage(d.U64()), meta.LSN(d.U64()), meta.LSN(d.U64())
	e.Parent = MarkID{meta.Lineage(d.U64()), meta.LSN(d.U64())}
	e.Stored = MarkID{meta.Lineage(d.U64()), meta.LSN(d.U64())}
	e.Epoch = meta.Epoch(d.U64())
	e.Vector = meta.EpochStart{Epoch: meta.Epoch(d.U64()), LSN: meta.LSN(d.U64())}
	e.FirstLSN, e.NextLSN = meta.LSN(d.U64()), meta.LSN(d.U64())
	e.FirstOffset, e.NextOffset = meta.Offset(d.U64()), meta.Offset(d.U64())
	e.FirstTime, e.LastTime = meta.Micros(d.U64()), meta.Micros(d.U64())
	e.StartOffset, e.At = meta.Offset(d.U64()), int64(d.U64())
	e.StateLen, e.StateCRC = d.U32(), d.U32()
	for range d.Length32(d.Rest() / blockRefSize) {
		e.Blocks = append(e.Blocks, Block{d.U32(), d.U32(), meta.Offset(d.U64()), meta.Micros(d.U64())})
	}
	if err := e.validate(); err != nil {
		d.Fail("slice of mark %d of %s: %v", e.Mark, e.Shard, err)
	}
	return e
}

func shardSize(s meta.ShardID) int {
	return 2 + len(s.Stream.Namespace) + 2 + len(s.Stream.Name) + 8 + 4
}

func appendShard(b []byte, s meta.ShardID) []byte {
	b = entry.AppendString16(entry.AppendString16(b, s.Stream.Namespace), s.Stream.Name)
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(b, uint64(s.Incarnation)), s.Shard)
}

func decodeShard(d *entry.Decoder) meta.ShardID {
	name := meta.StreamName{Namespace: d.String16(meta.MaxNameLen), Name: d.String16(meta.MaxWideNameLen)}
	return meta.ShardID{Stream: name, Incarnation: meta.Incarnation(d.U64()), Shard: d.U32()}
}
