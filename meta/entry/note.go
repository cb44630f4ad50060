package entry

import (
	"crypto/sha256"
	"encoding/binary"
)

const (
	// MaxStreamSeq is the length of the longest stream sequence.
	MaxStreamSeq = 256
	// WriterSize is the length of an encoded [Writer].
	WriterSize = 16 + 8 + 8
)

// WriterID identifies a writer. The zero value means none.
type WriterID [16]byte

// NewWriterID returns the first half of the SHA-256 hash of a writer's name.
func NewWriterID(name string) WriterID {
	sum := sha256.Sum256([]byte(name))
	return WriterID(sum[:16])
}

// Writer identifies one request of a producer that names itself. The zero value means none.
type Writer struct {
	ID         WriterID
	Epoch, Seq uint64
}

// AppendTo encodes the request at the end of b.
func (w Writer) AppendTo(b []byte) []byte {
	b = append(b, w.ID[:]...)
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, w.Epoch), w.Seq)
}

// Writer takes a [Writer].
func (d *Decoder) Writer() (w Writer) {
	copy(w.ID[:], d.Bytes(len(w.ID)))
	w.Epoch, w.Seq = d.U64(), d.U64()
	if w.ID == (WriterID{}) && w != (Writer{}) {
		d.Fail("epoch %d and sequence %d belong to no writer", w.Epoch, w.Seq)
	}
	return w
}

// NotePayload is what an append changes besides the records.
//
//	u8 flags: 1 with batch, 2 keep displaced | u8 close | 16 bytes writer | u64 epoch | u64 sequence | u16 length, stream sequence
type NotePayload struct {
	// WithBatch says that the note takes effect with the next entry if that is a batch, and otherwise
	// never. The two are therefore atomic. A note without it takes effect by itself.
	WithBatch bool
	Close     bool // No batch follows, in any epoch.
	Writer    Writer
	StreamSeq string // Replaces the shard's stream sequence, unless it is empty.
	// KeepDisplaced makes the shard remember the writer whose place in a full table this one takes. It needs format level 6.
	KeepDisplaced bool
}

const (
	noteWithBatch     = 1
	noteKeepDisplaced = 2
)

// HasWriter reports whether the note names a writer.
func (p *NotePayload) HasWriter() bool { return p.Writer.ID != WriterID{} }

// Size returns the length of the encoded payload.
func (p *NotePayload) Size() int { return 2 + WriterSize + 2 + len(p.StreamSeq) }

// AppendTo encodes the payload at the end of b.
func (p *NotePayload) AppendTo(b []byte) []byte {
	var flags [2]byte
	if p.WithBatch {
		flags[0] |= noteWithBatch
	}
	if p.KeepDisplaced {
		flags[0] |= noteKeepDisplaced
	}
	if p.Close {
		flags[1] = 1
	}
	return AppendString16(p.Writer.AppendTo(append(b, flags[:]...)), p.StreamSeq)
}

// NotePayload takes a [NotePayload].
func (d *Decoder) NotePayload() *NotePayload {
	flags := d.U8()
	if flags&^(noteWithBatch|noteKeepDisplaced) != 0 {
		d.Fail("the note has the unknown flags %#x", flags)
	}
	return &NotePayload{
		WithBatch: flags&noteWithBatch != 0, KeepDisplaced: flags&noteKeepDisplaced != 0,
		Close: d.Bool(), Writer: d.Writer(), StreamSeq: d.String16(MaxStreamSeq),
	}
}

// DecodeNote reads the payload of a [Note] entry. Errors are meta.ErrCorrupt.
func DecodeNote(b []byte) (*NotePayload, error) {
	d := NewDecoder(b)
	p := d.NotePayload()
	return p, d.Finish("note")
}
