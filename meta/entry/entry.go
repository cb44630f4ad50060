package entry

import (
	"encoding/binary"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
)

const (
	// HeaderSize is the length of an entry's header in bytes.
	HeaderSize = 56
	// MaxPayload bounds a payload, before anything is allocated from a length.
	MaxPayload = 5 << 20
	// MaxSize bounds a whole entry.
	MaxSize = HeaderSize + MaxPayload
	// MaxBatchPayload replaces MaxPayload for a [Batch]. A larger one than MaxPayload is of format level 3.
	MaxBatchPayload = 16<<20 + 1<<10

	// Format is the version of this layout.
	Format = 1
	// Level is the highest format level this build understands.
	Level = 1

	magic = 'v' | 'E'<<8
)

// Kind says what an entry is.
type Kind uint8

// The kinds of level 1. Numbers are for ever.
const (
	Batch    Kind = 1 // a Kafka record batch, stored as it came
	Open     Kind = 2 // the opening entry of an epoch
	Fence    Kind = 3 // sets the stream's fence token
	Trim     Kind = 4 // moves the start offset
	Mark     Kind = 5 // archive mark
	Confirm  Kind = 6 // "the manifest of that mark is in the bucket"
	Close    Kind = 7 // ends appends in this epoch
	Position Kind = 8 // commits how far a group has read
)

// The kinds of level 2.
const (
	Group Kind = 9  // replaces the state of a group: position, stamp, metadata and mode
	Queue Kind = 10 // adds acknowledgements and failed attempts to a queue
)

// Evict makes a shard forget its longest silent producers. It belongs to level 2.
const Evict Kind = 11

// Note records a writer's request, a stream sequence or the final close of a shard; see [NotePayload].
// It belongs to level 2.
const Note Kind = 12

// Transaction begins or ends a transaction, or changes what the shard keeps of it. It belongs to level 3.
const Transaction Kind = 13

var kindNames = [...]string{
	Batch: "batch", Open: "open", Fence: "fence", Trim: "trim", Mark: "mark", Confirm: "confirm", Close: "close", Position: "position",
	Group: "group", Queue: "queue", Evict: "evict", Note: "note", Transaction: "transaction",
}

// Known reports whether this build can apply entries of that kind.
func (k Kind) Known() bool { return k >= Batch && int(k) < len(kindNames) }

func (k Kind) String() string {
	if k.Known() {
		return kindNames[k]
	}
	return "unknown kind"
}

// Header is an entry without its payload.
type Header struct {
	Kind    Kind
	Level   uint16
	Lineage meta.Lineage
	Epoch   meta.Epoch
	LSN     meta.LSN
	Offset  meta.Offset
	Time    meta.Micros // append time
}

// Entry is a header and its payload. Payload may alias a buffer owned by someone
// else: whoever keeps an entry says for how long.
type Entry struct {
	Header
	Payload []byte
	// PayloadSum is the payload's CRC-32C if whoever made the entry knows it, so that the
	// payload is not gone through again; 0 if not. It is not encoded.
	PayloadSum uint32
}

// MaxPayload returns the size of the largest payload of this kind.
func (k Kind) MaxPayload() int {
	if k == Batch {
		return MaxBatchPayload
	}
	return MaxPayload
}

// Size is the length of the encoded entry.
func (e *Entry) Size() int { return HeaderSize + len(e.Payload) }

// Append encodes the entry at the end of dst. It sums the payload at most once and
// copies it once. The payload must be at most [Kind.MaxPayload] bytes.
func (e *Entry) Append(dst []byte) []byte {
	dst, _ = e.AppendSum(dst)
	return dst
}

// AppendSum is [Entry.Append] that also returns the entry's CRC, for frames that
// want to vouch for it without summing the payload again.
func (e *Entry) AppendSum(dst []byte) ([]byte, uint32) {
	dst, sum := e.AppendHeader(dst)
	return append(dst, e.Payload...), sum
}

// AppendHeader encodes all but the payload, which comes right behind, and returns the
// entry's CRC.
func (e *Entry) AppendHeader(dst []byte) ([]byte, uint32) {
	if len(e.Payload) > e.Kind.MaxPayload() {
		panic("entry: payload is larger than MaxPayload")
	}
	at := len(dst)
	dst = append(dst, make([]byte, HeaderSize)...)
	h := dst[at : at+HeaderSize]
	binary.LittleEndian.PutUint16(h[0:], magic)
	h[2] = Format
	h[3] = byte(e.Kind)
	binary.LittleEndian.PutUint16(h[4:], e.Level)
	binary.LittleEndian.PutUint32(h[8:], uint32(len(e.Payload)))
	binary.LittleEndian.PutUint64(h[16:], uint64(e.Lineage))
	binary.LittleEndian.PutUint64(h[24:], uint64(e.Epoch))
	binary.LittleEndian.PutUint64(h[32:], uint64(e.LSN))
	binary.LittleEndian.PutUint64(h[40:], uint64(e.Offset))
	binary.LittleEndian.PutUint64(h[48:], uint64(e.Time))
	sum := e.sum(h)
	binary.LittleEndian.PutUint32(h[12:], sum)
	return dst, sum
}

// sum is the checksum of an entry with that header.
func (e *Entry) sum(h []byte) uint32 {
	if e.PayloadSum != 0 {
		return crc.Join(headerSum(h), e.PayloadSum, len(e.Payload))
	}
	return crc.Update(headerSum(h), e.Payload)
}

// headerSum leaves out the place of the sum itself.
func headerSum(h []byte) uint32 { return crc.Update(crc.Sum(h[:12]), h[16:HeaderSize]) }

// Peek reads a header and the whole entry's length without verifying the
// checksum. It checks magic, format, reserved bytes and bounds, so the length it
// returns is at most [MaxSize]; b may be shorter than that length. Errors are
// [meta.ErrCorrupt].
func Peek(b []byte) (Header, int, error) {
	if len(b) < HeaderSize {
		return Header{}, 0, meta.Errorf(meta.ErrCorrupt, "entry header has %d bytes: want %d", len(b), HeaderSize)
	}
	if m := binary.LittleEndian.Uint16(b); m != magic {
		return Header{}, 0, meta.Errorf(meta.ErrCorrupt, "entry begins with %04x: not the magic of an entry", m)
	}
	if b[2] != Format {
		return Header{}, 0, meta.Errorf(meta.ErrCorrupt, "entry has format %d: this build reads %d", b[2], Format)
	}
	if r := binary.LittleEndian.Uint16(b[6:]); r != 0 {
		return Header{}, 0, meta.Errorf(meta.ErrCorrupt, "entry's reserved bytes are %04x: want zero", r)
	}
	n := binary.LittleEndian.Uint32(b[8:])
	if limit := Kind(b[3]).MaxPayload(); n > uint32(limit) {
		return Header{}, 0, meta.Errorf(meta.ErrCorrupt, "entry claims a payload of %d bytes: at most %d", n, limit)
	}
	h := Header{
		Kind:    Kind(b[3]),
		Level:   binary.LittleEndian.Uint16(b[4:]),
		Lineage: meta.Lineage(binary.LittleEndian.Uint64(b[16:])),
		Epoch:   meta.Epoch(binary.LittleEndian.Uint64(b[24:])),
		LSN:     meta.LSN(binary.LittleEndian.Uint64(b[32:])),
		Offset:  meta.Offset(binary.LittleEndian.Uint64(b[40:])),
		Time:    meta.Micros(binary.LittleEndian.Uint64(b[48:])),
	}
	return h, HeaderSize + int(n), nil
}

// Sum is the CRC stored in an encoded header, unverified. b holds at least
// [HeaderSize] bytes.
func Sum(b []byte) uint32 { return binary.LittleEndian.Uint32(b[12:]) }

// Decode reads and verifies the entry at the start of b and returns it with its
// encoded length. The payload aliases b. It does not judge kind or level: see
// [Header.Understood]. Errors are [meta.ErrCorrupt].
func Decode(b []byte) (Entry, int, error) { return DecodeSummed(b, 0) }

// DecodeSummed is [Decode] for whoever knows the payload's CRC-32C; 0 if not.
func DecodeSummed(b []byte, payloadSum uint32) (Entry, int, error) {
	e, n, err := View(b)
	if err != nil {
		return Entry{}, 0, err
	}
	e.PayloadSum = payloadSum
	if got, want := e.sum(b), Sum(b); got != want {
		return Entry{}, 0, meta.Errorf(meta.ErrCorrupt, "entry LSN %d: checksum mismatch: stored %08x, computed %08x", e.LSN, want, got)
	}
	return e, n, nil
}

// View is [Decode] for bytes that were verified before: it looks at no checksum.
func View(b []byte) (Entry, int, error) {
	h, n, err := Peek(b)
	if err != nil {
		return Entry{}, 0, err
	}
	if len(b) < n {
		return Entry{}, 0, meta.Errorf(meta.ErrCorrupt, "entry LSN %d is cut short: %d of %d bytes", h.LSN, len(b), n)
	}
	return Entry{Header: h, Payload: b[HeaderSize:n:n]}, n, nil
}

// Understood returns an error when this build may not apply the entry: an unknown
// kind, or a level above [Level]. The shard stops; the entry is never skipped.
func (h *Header) Understood() error {
	if h.Level > Level {
		return meta.Errorf(meta.ErrFormatLevel, "entry LSN %d has format level %d: this build knows up to %d; start a newer build", h.LSN, h.Level, Level)
	}
	if !h.Kind.Known() {
		return meta.Errorf(meta.ErrFormatLevel, "entry LSN %d has unknown kind %d: start a build that knows it", h.LSN, h.Kind)
	}
	return nil
}
