package pack

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
)

const (
	// MaxBytes bounds the size of a pack.
	MaxBytes = 64 << 20
	// MaxSize bounds the sum of [Entry.Size] over a pack's slices.
	MaxSize = MaxBytes - len(packMagic) - FooterSize
	// TailSize is how many bytes to read from the end of a pack in order to find its directory.
	TailSize = 512 << 10

	// frameOverhead is the length and the checksum around the header in front of a slice.
	frameOverhead = 4 + 4
)

// ShortTail says that the last bytes of an object that were provided are too few.
type ShortTail struct{ Need int64 } // this many bytes from the end are enough

func (e *ShortTail) Error() string {
	return fmt.Sprintf("the directory needs the last %d bytes of the object", e.Need)
}

// IsPack reports whether an object begins like a pack.
func IsPack(head []byte) bool {
	return len(head) >= len(packMagic) && string(head[:len(packMagic)]) == packMagic
}

// Encode returns the bytes of a pack of slices, which may be in any order, and its directory.
// The key is only copied into the directory's entries: the bytes do not depend on it. Errors are
// [meta.ErrInvalid].
func Encode(key Key, content []*Slice) (data []byte, directory []Entry, err error) {
	size := int64(0)
	for _, s := range content {
		if err := s.Validate(); err != nil {
			return nil, nil, err
		}
		if int64(len(s.Records)) != s.RecordBytes() || len(s.State) != int(s.StateLen) {
			return nil, nil, meta.Invalidf("slice of mark %d of %s: its bytes do not match its header", s.Mark, s.Shard)
		}
		size += s.Size()
	}
	if len(content) == 0 || size > int64(MaxSize) {
		return nil, nil, meta.Invalidf("a pack cannot hold %d slices of %d bytes: want at least one slice and at most %d bytes", len(content), size, MaxSize)
	}
	content = slices.SortedStableFunc(slices.Values(content), func(a, b *Slice) int { return a.Compare(&b.Header) })
	le := binary.LittleEndian
	data = append(make([]byte, 0, int(size)+len(packMagic)+FooterSize), packMagic...)
	directory = make([]Entry, len(content))
	for i, s := range content {
		e := s.Entry
		e.Pack, e.At = Key{}, 0
		at := len(data)
		data = e.append(le.AppendUint32(data, 0), nil)
		le.PutUint32(data[at:], uint32(len(data)-at-4))
		data = le.AppendUint32(data, crc.Sum(data[at:]))
		e.At = int64(len(data))
		data = append(append(data, s.Records...), s.State...)
		directory[i] = e
	}
	data, _ = appendEntries(data, packMagic, directory)
	for i := range directory {
		directory[i].Pack = key
	}
	return data, directory, nil
}

// ParseDirectory reads the directory of the pack with the given key and size from its last bytes.
// The error is a [*ShortTail], a [meta.ErrCorrupt] or a [meta.ErrFormatLevel]. The entries are
// sorted and do not alias tail.
func ParseDirectory(key Key, tail []byte, size int64) ([]Entry, error) {
	f, err := parseFooter(tail, size, packMagic)
	if err != nil {
		return nil, err
	}
	entries, err := f.decodeAll(tail, size)
	if err != nil {
		return nil, err
	}
	end := int64(len(packMagic))
	for i := range entries {
		e := &entries[i]
		if !e.Pack.IsZero() || e.At < end+frameOverhead {
			return nil, meta.Errorf(meta.ErrCorrupt, "directory: the slice of mark %d of %s has an invalid address", e.Mark, e.Shard)
		}
		e.Pack, end = key, e.At+e.BodyLen()
	}
	if len(entries) == 0 || end != int64(f.pagesAt) {
		return nil, meta.Errorf(meta.ErrCorrupt, "directory: %d slices end at offset %d, want %d", len(entries), end, f.pagesAt)
	}
	return entries, nil
}

// Scan recovers entries from the headers in front of the slices, for a pack whose directory is
// damaged. It stops at the first header that does not verify, and never searches for a later one,
// because a record can imitate a header. Complete says that an intact footer confirms that the
// entries are all there are. The slices' bodies are not verified.
func Scan(key Key, data []byte) (entries []Entry, complete bool) {
	at := int64(len(packMagic))
	for at < int64(len(data)) {
		d := entry.NewDecoder(data[at:])
		header := d.Bytes(d.Length32(d.Rest()))
		end := at + 4 + int64(len(header))
		if sum := d.U32(); d.Err() != nil || sum != crc.Sum(data[at:end]) {
			break
		}
		d = entry.NewDecoder(header)
		e := decodeEntry(d, nil)
		e.Pack, e.At = key, end+4
		if d.Finish("slice header") != nil || checkLevel(e.Level) != nil || len(entries) > 0 && entries[len(entries)-1].Compare(&e.Header) > 0 {
			break
		}
		entries, at = append(entries, e), e.At+e.BodyLen()
	}
	f, err := parseFooter(data, int64(len(data)), packMagic)
	return entries, err == nil && int64(f.pagesAt) == at && int(f.entries) == len(entries)
}
