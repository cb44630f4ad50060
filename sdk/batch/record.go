package batch

import (
	"encoding/binary"
	"math"
)

// Record is one record.
type Record struct {
	Key, Value []byte // nil is null
	Headers    []Header
	Time       int64 // create time, ms since 1970
	Offset     int64 // set by decoding: base offset + place in the batch
}

// Header is a header of a record.
type Header struct {
	Key   string
	Value []byte // nil is null
}

// recordSize is the length of the encoded record without its length prefix.
func recordSize(r *Record, timeDelta int64, index int) int {
	n := 1 + varintLen(timeDelta) + varintLen(int64(index)) + bytesLen(r.Key) + bytesLen(r.Value) + varintLen(int64(len(r.Headers)))
	for i := range r.Headers {
		h := &r.Headers[i]
		n += varintLen(int64(len(h.Key))) + len(h.Key) + bytesLen(h.Value)
	}
	return n
}

func bytesLen(b []byte) int {
	if b == nil {
		return 1
	}
	return varintLen(int64(len(b))) + len(b)
}

func varintLen(v int64) int {
	n := 1
	for u := uint64(v)<<1 ^ uint64(v>>63); u >= 0x80; u >>= 7 {
		n++
	}
	return n
}

// appendRecord encodes a record whose size is [recordSize].
func appendRecord(b []byte, r *Record, timeDelta int64, index, size int) []byte {
	b = binary.AppendVarint(b, int64(size))
	b = append(b, 0)
	b = binary.AppendVarint(b, timeDelta)
	b = binary.AppendVarint(b, int64(index))
	b = appendBytes(b, r.Key)
	b = appendBytes(b, r.Value)
	b = binary.AppendVarint(b, int64(len(r.Headers)))
	for i := range r.Headers {
		h := &r.Headers[i]
		b = binary.AppendVarint(b, int64(len(h.Key)))
		b = append(b, h.Key...)
		b = appendBytes(b, h.Value)
	}
	return b
}

func appendBytes(b, v []byte) []byte {
	if v == nil {
		return append(b, 1) // -1
	}
	return append(binary.AppendVarint(b, int64(len(v))), v...)
}

// scanner takes fields off a record's bytes. The first failure sticks.
type scanner struct {
	buf []byte
	bad string // what failed; empty while all is well

	// If bounded is set, a record with more than MaxHeaders headers keeps none. Only its Headers are empty but not nil.
	bounded bool
}

// ErrTooManyHeaders is the [ErrTooLarge] of one record. See [Codec.BoundedRecords].
var ErrTooManyHeaders = invalidf(ErrTooLarge, "a record has more than %d headers", MaxHeaders)

func (s *scanner) fail(what string) {
	if s.bad == "" {
		s.bad = what
	}
	s.buf = nil
}

func (s *scanner) varint() int64 {
	if len(s.buf) > 0 && s.buf[0] < 0x80 { // most are
		b := s.buf[0]
		s.buf = s.buf[1:]
		return int64(b>>1) ^ -int64(b&1)
	}
	v, n := binary.Varint(s.buf)
	switch {
	case n <= 0:
		s.fail("a number is cut short or too long")
		return 0
	case n > 1 && s.buf[n-1] == 0:
		s.fail("a number is longer than it needs to be")
		return 0
	}
	s.buf = s.buf[n:]
	return v
}

// length takes a length or count of 0 or more, or -1 if that is allowed, of things
// that have at least each bytes.
func (s *scanner) length(least int64, each int) int {
	n := s.varint()
	if n < least || n > math.MaxInt32 || n > int64(len(s.buf)/each) {
		s.fail("a length does not match the remaining bytes")
		return int(least)
	}
	return int(n)
}

// bytes takes bytes with a length in front; nil for null.
func (s *scanner) bytes() []byte {
	n := s.length(-1, 1)
	if n < 0 {
		return nil
	}
	b := s.buf[:n:n]
	s.buf = s.buf[n:]
	if b == nil {
		b = []byte{}
	}
	return b
}

// short returns the number of up to three bytes at b[at:], still zigzagged, and where it ends;
// that is beyond b for anything else.
func short(b []byte, at uint) (v, end uint) {
	for shift := uint(0); at < uint(len(b)) && shift < 21; shift += 7 {
		c := uint(b[at])
		v, at = v|c&0x7f<<shift, at+1
		if c < 0x80 {
			if c == 0 && shift > 0 {
				break
			}
			return v, at
		}
	}
	return 0, math.MaxInt32
}

// plain is [scanner.record] for the usual one: a value, no headers, short numbers, nothing
// wrong. Of any other it takes nothing, and reports false.
func (s *scanner) plain(r *Record, info *Info, index int) bool {
	b := s.buf
	size, from := short(b, 0)
	delta, at := short(b, from+1)
	place, at := short(b, at)
	key, keyAt := short(b, at)
	value, valueAt := short(b, keyAt+key>>1)
	last, t := valueAt+value>>1, info.FirstTime+int64(delta>>1)
	if last >= uint(len(b)) || last+1 != from+size>>1 || b[from]|b[last] != 0 || (size|delta|value)&1 != 0 || key&1 != 0 && key != 1 ||
		place != 2*uint(index) || t < info.FirstTime || t > info.MaxTime || index == 0 && delta != 0 {
		return false
	}
	r.Key, r.Value, r.Headers, r.Time, r.Offset = nil, b[valueAt:last:last], nil, t, info.BaseOffset+int64(index)
	if end := keyAt + key>>1; key != 1 {
		r.Key = b[keyAt:end:end]
	}
	s.buf = b[last+1:]
	return true
}

// record takes the next record: that of the given place in the batch. With keep
// off, header names are not copied out and r.Headers stays empty. Slices alias buf.
func (s *scanner) record(r *Record, info *Info, index int, keep bool) {
	n := s.length(0, 1)
	if s.bad != "" {
		return
	}
	in := scanner{buf: s.buf[:n:n]}
	s.buf = s.buf[n:]
	if len(in.buf) < minRecord-1 {
		in.fail("it is shorter than any record")
	} else {
		if in.buf[0] != 0 {
			in.fail("its attributes are not 0")
		}
		in.buf = in.buf[min(1, len(in.buf)):]
	}
	delta := in.varint()
	if in.varint() != int64(index) {
		in.fail("its offset delta is not its position in the batch")
	}
	t := info.FirstTime + delta
	if (t < info.FirstTime) != (delta < 0) || t > info.MaxTime || index == 0 && delta != 0 {
		in.fail("its time does not fit the batch's times")
	}
	*r = Record{Key: in.bytes(), Value: in.bytes(), Time: t, Offset: info.BaseOffset + int64(index)}
	headers := in.length(0, 2)
	if s.bounded && headers > MaxHeaders {
		r.Headers, keep = []Header{}, false
	}
	if keep && headers > 0 {
		r.Headers = make([]Header, headers)
	}
	for i := range headers {
		at := in.length(0, 1)
		if in.bad != "" {
			break
		}
		name := in.buf[:at]
		in.buf = in.buf[at:]
		value := in.bytes()
		if string(name) == DelayHeader || string(name) == DeliverAtHeader {
			info.Delayed = true
		}
		if keep {
			r.Headers[i] = Header{Key: string(name), Value: value}
		}
	}
	if len(in.buf) > 0 {
		in.fail("bytes are left over")
	}
	if in.bad != "" {
		s.fail(in.bad)
	}
}
