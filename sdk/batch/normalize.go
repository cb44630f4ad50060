package batch

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/klauspost/compress/gzip"

	"github.com/varve-io/varve/meta/crc"
)

// The attribute bits of a batch that belong to a transaction.
const transactionalBit, controlBit = 1 << 4, 1 << 5

// ErrTransactional is the [ErrInvalid] of [Codec.Normalize] for a batch of a transaction.
var ErrTransactional = invalidf(nil, "the batch is marked as transactional, but is not sent in a transaction")

// Normalize is [Codec.ValidateAppend] for a batch from a Kafka client. It accepts the variations that
// Kafka accepts, and returns a batch with the same records that passes Validate. It may have up to [MaxLargeBatch] bytes.
//
// It corrects the header of b in place: a producer without an id or an epoch becomes [NoProducer],
// the latest time is computed, and attributes other than the compression are cleared. It returns
// another batch only if the records must be encoded again: the first time delta is not 0, an offset
// delta or an attribute is wrong, or a number is longer than it needs to be. Such a batch keeps
// [None] or [Zstd], and otherwise uses [Gzip], which every client reads.
//
// After an error, the contents of b are undefined.
func (c *Codec) Normalize(b []byte, maxValue int) ([]byte, Info, error) {
	if len(b) < HeaderSize || len(b) > MaxLargeBatch || b[16] != 2 || int64(binary.BigEndian.Uint32(b[8:])) != int64(len(b)-12) {
		_, err := Parse(b)
		return nil, Info{}, err
	}
	be := binary.BigEndian
	if stored, got := be.Uint32(b[17:]), crc.Sum(b[summedFrom:]); stored != got {
		return nil, Info{}, invalidf(ErrChecksum, "stored checksum %08x, computed %08x", stored, got)
	}
	sent := [HeaderSize]byte(b)
	info, err := relaxHeader(b)
	if err != nil {
		return nil, Info{}, err
	}
	if maxValue == 0 {
		maxValue = MaxRecord
	}
	raw := b[HeaderSize:]
	if info.Compression != None {
		buffer, ok := c.buffers.Get().(*[]byte)
		if !ok {
			buffer = new([]byte)
		}
		defer c.buffers.Put(buffer)
		if raw, err = c.unpack((*buffer)[:0], raw, info.Compression); err != nil {
			return nil, Info{}, err
		}
		*buffer = raw
	}
	if info.Compression == LZ4 {
		if err := verifyLZ4(b[HeaderSize:]); err != nil {
			return nil, Info{}, err
		}
	}
	latest, ok := latestTime(raw, &info, maxValue)
	delayed := info.Delayed || !ok && (bytes.Contains(raw, []byte(DelayHeader)) || bytes.Contains(raw, []byte(DeliverAtHeader)))
	if ok {
		be.PutUint64(b[35:], uint64(latest))
		if sent != [HeaderSize]byte(b) {
			be.PutUint32(b[17:], crc.Sum(b[summedFrom:]))
		}
	} else if b, err = c.reencode(raw, &info, maxValue); err != nil {
		return nil, Info{}, err
	}
	info, err = Parse(b)
	info.Delayed = delayed
	return b, info, err
}

// relaxHeader corrects the attributes and the producer, and lifts the bound on the records' times.
func relaxHeader(b []byte) (Info, error) {
	be := binary.BigEndian
	attributes := be.Uint16(b[21:])
	switch {
	case attributes&controlBit != 0:
		return Info{}, invalidf(nil, "a client may not write control records")
	case attributes&transactionalBit != 0:
		return Info{}, ErrTransactional
	}
	be.PutUint16(b[21:], attributes&7)
	be.PutUint64(b[35:], math.MaxInt64)
	if id, epoch := int64(be.Uint64(b[43:])), int16(be.Uint16(b[51:])); id < 0 || epoch == -1 {
		putProducer(b, NoProducer())
	}
	return Parse(b)
}

// latestTime returns the latest time of the records, or false if they cannot be stored as they are.
func latestTime(raw []byte, info *Info, maxValue int) (int64, bool) {
	var r Record
	s, latest := scanner{buf: raw}, info.FirstTime
	for i := range info.Count {
		if !s.plain(&r, info, i) {
			s.record(&r, info, i, false)
		}
		if s.bad != "" || len(r.Value) > maxValue {
			return 0, false
		}
		latest = max(latest, r.Time)
	}
	return latest, len(s.buf) == 0
}

// reencode builds a batch from records in any encoding that Kafka reads.
func (c *Codec) reencode(raw []byte, info *Info, maxValue int) ([]byte, error) {
	var b Builder
	var v View
	b.Grow(len(raw))
	s := looseScanner{scanner{buf: raw}}
	for i := range info.Count {
		switch s.record(&v, info.FirstTime); {
		case s.bad != "":
			return nil, invalidf(nil, "record %d of %d: %s", i, info.Count, s.bad)
		case len(v.Value) > maxValue:
			return nil, invalidf(ErrTooLarge, "record %d has a value of %d bytes: at most %d", i, len(v.Value), maxValue)
		}
		if err := b.AddView(&v); err != nil {
			return nil, err
		}
	}
	if len(s.buf) > 0 {
		return nil, invalidf(nil, "%d bytes after its last record", len(s.buf))
	}
	if info.Compression == None || info.Compression == Zstd {
		return c.SealLarge(&b, info.Compression, info.Producer)
	}
	return sealGzip(&b, info.Producer)
}

func sealGzip(b *Builder, p Producer) ([]byte, error) {
	packed := bytes.NewBuffer(make([]byte, HeaderSize, HeaderSize+len(b.buf)/4))
	w, err := gzip.NewWriterLevel(packed, gzip.StatelessCompression)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(b.buf[HeaderSize:]); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	out := packed.Bytes()
	fillHeader(out, Gzip, b)
	SetProducer(out, p)
	return out, nil
}

// looseScanner is a scanner that also takes numbers that are longer than they need to be.
type looseScanner struct{ scanner }

func (s *looseScanner) number() int64 {
	v, n := binary.Varint(s.buf)
	if n <= 0 {
		s.fail("a number is cut short or too long")
		return 0
	}
	s.buf = s.buf[n:]
	return v
}

// field takes bytes with a length in front. It returns nil for a negative length.
func (s *looseScanner) field() []byte {
	n := s.number()
	if n > int64(len(s.buf)) {
		s.fail("a length does not match the remaining bytes")
	}
	if n < 0 || s.bad != "" {
		return nil
	}
	b := s.buf[:n:n]
	s.buf = s.buf[n:]
	return b
}

// record takes a record, and sets the time, the value and the shortest encoding of v.
func (s *looseScanner) record(v *View, firstTime int64) {
	whole := s.field()
	if len(whole) < minRecord-1 {
		s.fail("it is shorter than any record")
		return
	}
	in := looseScanner{scanner{buf: whole[1:]}} // The first byte holds the attributes.
	delta := in.number()
	if v.Time = firstTime + delta; (v.Time < firstTime) != (delta < 0) {
		in.fail("its time is out of range")
	}
	in.number() // The position in the batch replaces the offset delta.
	v.encoded = appendBytes(v.encoded[:0], in.field())
	v.Value = in.field()
	headers := in.number()
	if headers < 0 {
		in.fail("its number of headers is negative")
	}
	v.encoded = binary.AppendVarint(appendBytes(v.encoded, v.Value), headers)
	for ; headers > 0 && in.bad == ""; headers-- {
		name := in.field()
		if name == nil {
			in.fail("a header has no name")
		}
		v.encoded = appendBytes(appendBytes(v.encoded, name), in.field())
	}
	if len(in.buf) > 0 {
		in.fail("bytes are left over")
	}
	if in.bad != "" {
		s.fail(in.bad)
	}
}
