package bucket

import (
	"bytes"
	"io"
)

// Body is what a Put stores: bytes in memory, a file or other random-access
// source of known size, bytes that can be made again, of known size or not, or a stream
// that can be read once and whose end is not known ahead. The zero value is an empty object.
type Body struct {
	at     io.ReaderAt
	size   int64
	again  func() io.Reader
	stream io.Reader
	maker  Maker
}

// Bytes makes a body of p, which must not change until Put returns.
func Bytes(p []byte) Body { return Body{at: bytes.NewReader(p), size: int64(len(p))} }

// At makes a body of the bytes [0,size) of r. A retried request reads them
// again, so nothing is buffered. r must not change until Put returns, and must
// allow concurrent reads.
func At(r io.ReaderAt, size int64) Body { return Body{at: r, size: size} }

// Again makes a body of size bytes that each call of open gives from the start. A
// request that is sent again has them made again, so nothing is buffered. The reader
// before is not read any more then.
func Again(size int64, open func() io.Reader) Body { return Body{again: open, size: size} }

// A Maker makes an object's bytes as often as it is asked to, the same each time. One call at a time.
type Maker interface {
	// Make writes them, and returns the CRC32C that they have unless they were damaged on their way.
	Make(w io.Writer) (crc uint32, err error)
	// Measure returns their number and CRC32C, which may cost as much as making them.
	Measure() (size int64, crc uint32, err error)
	// Open gives them from the start. The reader before is not read any more then.
	Open() io.Reader
}

// Made makes a body of what m makes. Only a store that must know size and checksum ahead pays for them.
func Made(m Maker) Body { return Body{maker: m, again: m.Open, size: -1} }

// Maker is the one that was given to [Made]; nil for any other body.
func (b Body) Maker() Maker { return b.maker }

// Stream makes a body of all that r holds. It is read once, by one goroutine at
// a time, and buffered a part at a time. An error other than io.EOF fails the
// put, which then stores nothing and returns that error.
func Stream(r io.Reader) Body { return Body{stream: r, size: -1} }

// Size is the body's size in bytes, or -1 where it is not known ahead.
func (b Body) Size() int64 { return b.size }

// Random reports whether the body can be read from anywhere.
func (b Body) Random() bool { return b.again == nil && b.stream == nil }

// Section returns a reader of n bytes from offset on. Only for bodies that are
// [Body.Random].
func (b Body) Section(offset, n int64) *io.SectionReader {
	at := b.at
	if at == nil {
		at = bytes.NewReader(nil)
	}
	return io.NewSectionReader(at, offset, n)
}

// Reader returns a reader of the whole body. A stream has only one.
func (b Body) Reader() io.Reader {
	switch {
	case b.stream != nil:
		return b.stream
	case b.again != nil:
		return b.again()
	}
	return b.Section(0, b.size)
}
