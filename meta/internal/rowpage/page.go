package rowpage

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"sort"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
)

// Dir is the prefix of the keys of pages.
const Dir = "pages/"

const (
	version = 1
	// maxDecoded bounds the memory for one page. A single row may have the size of a transaction.
	maxDecoded = 16 << 20
)

// Row is one key of a page.
type Row struct {
	Key          string
	Value        []byte
	Mod, Created int64
}

// Size is about how many bytes the row takes before compression.
func (r Row) Size() int { return len(r.Key) + len(r.Value) + 8 }

// Ref names a page and its range.
type Ref struct {
	Key          string
	Lower, Upper string
}

// Covers reports whether a row's key belongs to the page.
func (r Ref) Covers(key string) bool { return r.Lower <= key && key < r.Upper }

// NewRef returns the name of a new page. A bound has no NUL byte.
func NewRef(lower, upper string) Ref {
	var id [12]byte
	_, _ = rand.Read(id[:]) // It never fails.
	return Ref{Key: Dir + upper + "\x00" + hex.EncodeToString(id[:]), Lower: lower, Upper: upper}
}

// Before returns a string that the key of a row's page follows immediately, among the keys of pages.
func Before(key string) string {
	key, _, _ = strings.Cut(key, "\x00") // No bound lies between this and the whole key.
	return Dir + key + "\x00\xff"
}

// Stored is a page whose rows are still compressed.
type Stored struct {
	Ref
	Rows  int
	frame []byte
}

// Size is the number of compressed bytes.
func (s Stored) Size() int { return len(s.frame) }

// Parse verifies a page. It keeps a part of value. The error is a [meta.ErrFormatLevel] for a later version.
func Parse(key string, value []byte) (Stored, error) {
	upper, _, ok := strings.Cut(strings.TrimPrefix(key, Dir), "\x00")
	if !ok {
		return Stored{}, errors.New("its key has no id")
	}
	end := len(value) - 4
	if end < 1 || binary.LittleEndian.Uint32(value[end:]) != crc.Sum(value[:end]) {
		return Stored{}, errors.New("checksum mismatch")
	}
	if value[0] != version {
		return Stored{}, meta.Errorf(meta.ErrFormatLevel, "catalog page of version %d: this program reads version %d", value[0], version)
	}
	in := fields{rest: value[1:end]}
	rows := in.number()
	lower := string(in.bytes())
	if in.failed || rows > maxDecoded || lower >= upper {
		return Stored{}, errors.New("its header is invalid")
	}
	return Stored{Ref: Ref{Key: key, Lower: lower, Upper: upper}, Rows: int(rows), frame: in.rest}, nil
}

// Page is a decoded page.
type Page struct {
	Ref
	data   []byte
	starts []uint32 // Of each row in data.
}

// Len returns the number of rows.
func (p *Page) Len() int { return len(p.starts) }

// Row returns a row by its position. The value is a part of the page.
func (p *Page) Row(i int) Row {
	in := fields{rest: p.data[p.starts[i]:]}
	return Row{Key: string(in.bytes()), Value: in.bytes(), Mod: int64(in.number()), Created: int64(in.number())}
}

// Search returns the position of the first row whose key is not below the given one, and whether they are equal.
func (p *Page) Search(key string) (i int, found bool) {
	i = sort.Search(p.Len(), func(i int) bool { return !p.Before(i, key) })
	return i, i < p.Len() && p.Is(i, key)
}

// Before reports whether the key of the row at a position is below the given one.
func (p *Page) Before(i int, key string) bool { return string(p.key(i)) < key }

// Is reports whether the row at a position has a key.
func (p *Page) Is(i int, key string) bool { return string(p.key(i)) == key }

// HasPrefix reports whether the key of the row at a position has a prefix.
func (p *Page) HasPrefix(i int, prefix string) bool {
	key := p.key(i)
	return len(key) >= len(prefix) && string(key[:len(prefix)]) == prefix
}

func (p *Page) key(i int) []byte {
	in := fields{rest: p.data[p.starts[i]:]}
	return in.bytes()
}

// Codec encodes and decodes pages. It is safe for concurrent use, and allocates its tables when they are needed.
type Codec struct {
	encoder func() (*zstd.Encoder, error)
	decoder func() (*zstd.Decoder, error)
}

// NewCodec returns a codec, which needs no closing.
func NewCodec() Codec {
	return Codec{
		encoder: sync.OnceValues(func() (*zstd.Encoder, error) {
			return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
				zstd.WithWindowSize(64<<10), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true))
		}),
		decoder: sync.OnceValues(func() (*zstd.Decoder, error) {
			return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxDecoded))
		}),
	}
}

// Encode returns the value of a page with sorted rows.
func (c Codec) Encode(lower string, rows []Row) ([]byte, error) {
	encoder, err := c.encoder()
	if err != nil {
		return nil, err
	}
	size := 0
	for _, r := range rows {
		size += r.Size()
	}
	data := make([]byte, 0, size)
	for _, r := range rows {
		data = appendBytes(data, r.Key)
		data = appendBytes(data, r.Value)
		data = binary.AppendUvarint(data, uint64(r.Mod))
		data = binary.AppendUvarint(data, uint64(r.Created))
	}
	value := append(make([]byte, 0, size/3), version)
	value = binary.AppendUvarint(value, uint64(len(rows)))
	value = appendBytes(value, lower)
	value = encoder.EncodeAll(data, value)
	return binary.LittleEndian.AppendUint32(value, crc.Sum(value)), nil
}

// Decode decompresses a page, and checks that its rows are sorted and within its bounds.
func (c Codec) Decode(s Stored) (*Page, error) {
	decoder, err := c.decoder()
	if err != nil {
		return nil, err
	}
	data, err := decoder.DecodeAll(s.frame, nil)
	if err != nil {
		return nil, err
	}
	p := &Page{Ref: s.Ref, data: data, starts: make([]uint32, 0, min(s.Rows, len(data)))}
	var last []byte
	for in := (fields{rest: data}); len(in.rest) > 0; {
		p.starts = append(p.starts, uint32(len(data)-len(in.rest)))
		key := in.bytes()
		in.bytes()
		in.number()
		in.number()
		if in.failed || string(key) <= string(last) {
			return nil, fmt.Errorf("row %d is invalid or out of order", p.Len())
		}
		last = key
	}
	if p.Len() != s.Rows {
		return nil, fmt.Errorf("it has %d rows, want %d", p.Len(), s.Rows)
	}
	if p.Len() > 0 && (string(p.key(0)) < s.Lower || string(last) >= s.Upper) {
		return nil, errors.New("it has rows outside its bounds")
	}
	return p, nil
}

func appendBytes[T string | []byte](to []byte, b T) []byte {
	return append(binary.AppendUvarint(to, uint64(len(b))), b...)
}

// fields consumes an encoding from the front. Once it has failed, its results mean nothing.
type fields struct {
	rest   []byte
	failed bool
}

func (f *fields) number() uint64 {
	n, size := binary.Uvarint(f.rest)
	if size <= 0 {
		f.failed = true
		return 0
	}
	f.rest = f.rest[size:]
	return n
}

func (f *fields) bytes() []byte {
	n := f.number()
	if n > uint64(len(f.rest)) {
		f.failed = true
		return nil
	}
	b := f.rest[:n:n]
	f.rest = f.rest[n:]
	return b
}
