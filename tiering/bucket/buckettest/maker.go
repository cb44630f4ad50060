package buckettest

import (
	"bytes"
	"cmp"
	"io"
	"testing/iotest"
)

// Maker is a bucket.Maker of fixed bytes.
type Maker struct {
	Bytes []byte
	CRC   uint32 // that it claims
	Err   error  // unless nil, comes behind the bytes
}

// Make writes the bytes.
func (m Maker) Make(w io.Writer) (uint32, error) {
	_, err := w.Write(m.Bytes)
	return m.CRC, cmp.Or(err, m.Err)
}

// Measure returns their number.
func (m Maker) Measure() (int64, uint32, error) { return int64(len(m.Bytes)), m.CRC, m.Err }

// Open gives them.
func (m Maker) Open() io.Reader {
	return io.MultiReader(bytes.NewReader(m.Bytes), iotest.ErrReader(cmp.Or(m.Err, io.EOF)))
}
