package pack

import (
	"encoding/binary"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/meta/entry"
)

const (
	// FooterSize is the length of the fixed end of a pack or an index part.
	FooterSize = 36

	version   = 1
	packMagic = "VARVEPAK"
	partMagic = "VARVEIDX"

	// pageSize is the size after which a page ends with the next shard.
	pageSize = 64 << 10
	// maxObject bounds the offsets and lengths in a pack or an index part.
	maxObject = 1 << 30
)

// Page is a run of encoded entries. All entries of a shard in one object are in one page.
type Page struct {
	First meta.ShardID
	At    int64 // where it begins in the object
	Len   uint32
	CRC   uint32
}

// Table lists the pages of a directory or an index part, in order.
type Table []Page

func tableRowSize(first meta.ShardID) int { return shardSize(first) + 4 + 4 }

// Find returns the only page that can hold a shard's entries, or nil.
func (t Table) Find(shard meta.ShardID) *Page {
	i := sort.Search(len(t), func(i int) bool { return t[i].First.Compare(shard) > 0 })
	if i == 0 {
		return nil
	}
	return &t[i-1]
}

// Decode verifies and decodes the bytes of a page. Errors are [meta.ErrCorrupt] or
// [meta.ErrFormatLevel]. The entries do not alias data.
func (p *Page) Decode(data []byte) ([]Entry, error) { return p.appendTo(nil, data) }

func (p *Page) appendTo(entries []Entry, data []byte) ([]Entry, error) {
	if got := crc.Sum(data); got != p.CRC || len(data) != int(p.Len) {
		return nil, meta.Errorf(meta.ErrCorrupt, "page at offset %d: checksum mismatch: got %08x over %d bytes, want %08x over %d", p.At, got, len(data), p.CRC, p.Len)
	}
	var previous *Entry
	d := entry.NewDecoder(data)
	for d.Rest() > 0 {
		e := decodeEntry(d, previous)
		if previous == nil && e.Shard != p.First || previous != nil && previous.Compare(&e.Header) > 0 {
			d.Fail("the slice of mark %d of %s is out of order", e.Mark, e.Shard)
		}
		if err := checkLevel(e.Level); d.Err() == nil && err != nil {
			return nil, err
		}
		entries = append(entries, e)
		previous = &entries[len(entries)-1]
	}
	if err := d.Finish("page of slice headers"); err != nil {
		return nil, err
	}
	return entries, nil
}

func checkLevel(level uint16) error {
	if level > entry.Level {
		return meta.Errorf(meta.ErrFormatLevel, "a shared object has format level %d: this build knows up to %d; start a newer build", level, entry.Level)
	}
	return nil
}

// appendEntries appends the pages of sorted entries, their table and the footer to an object.
func appendEntries(b []byte, magic string, entries []Entry) ([]byte, footer) {
	le := binary.LittleEndian
	f := footer{pagesAt: uint32(len(b))}
	var table []byte
	for i := 0; i < len(entries); {
		at := len(b)
		table = appendShard(table, entries[i].Shard)
		b = entries[i].append(b, nil)
		for i++; i < len(entries) && (len(b)-at < pageSize || entries[i].Shard == entries[i-1].Shard); i++ {
			b = entries[i].append(b, &entries[i-1])
		}
		table = le.AppendUint32(le.AppendUint32(table, uint32(len(b)-at)), crc.Sum(b[at:]))
	}
	f.tableAt, f.tableCRC = uint32(len(b)), crc.Sum(table)
	b = append(b, table...)
	at := len(b)
	b = le.AppendUint32(append(b, magic...), version)
	for _, n := range [...]uint32{f.pagesAt, f.tableAt, f.tableCRC, uint32(len(entries)), uint32(at + FooterSize)} {
		b = le.AppendUint32(b, n)
	}
	return le.AppendUint32(b, crc.Sum(b[at:])), f
}

type footer struct {
	pagesAt, tableAt, tableCRC, entries uint32
}

// parseFooter reads the footer from the last bytes of an object of the given size.
func parseFooter(tail []byte, size int64, magic string) (footer, error) {
	if len(tail) < FooterSize || int64(len(tail)) > size || string(tail[len(tail)-FooterSize:][:len(magic)]) != magic {
		return footer{}, meta.Errorf(meta.ErrCorrupt, "the object does not end with a footer that has the magic %s", magic)
	}
	b := tail[len(tail)-FooterSize:]
	d := entry.NewDecoder(b[len(magic):])
	v := d.U32()
	f := footer{d.U32(), d.U32(), d.U32(), d.U32()}
	stated, want := int64(d.U32()), d.U32()
	switch got := crc.Sum(b[:FooterSize-4]); {
	case got != want:
		return footer{}, meta.Errorf(meta.ErrCorrupt, "footer: checksum mismatch: got %08x, want %08x", got, want)
	case v != version:
		return footer{}, meta.Errorf(meta.ErrFormatLevel, "a shared object has version %d: this build reads %d; start a newer build", v, version)
	case stated != size || size > maxObject || f.pagesAt > f.tableAt || int64(f.tableAt) > size-FooterSize:
		return footer{}, meta.Errorf(meta.ErrCorrupt, "the footer places pages at %d and a table at %d in %d bytes: the object has %d", f.pagesAt, f.tableAt, stated, size)
	}
	return f, nil
}

// from returns the bytes from an offset of the object on, out of its last bytes. The error is a
// [*ShortTail] if those do not reach back far enough.
func from(tail []byte, size int64, at uint32) ([]byte, error) {
	need := size - int64(at)
	if need > int64(len(tail)) {
		return nil, &ShortTail{Need: need}
	}
	return tail[int64(len(tail))-need:], nil
}

func (f footer) table(tail []byte, size int64) (Table, error) {
	b, err := from(tail, size, f.tableAt)
	if err != nil {
		return nil, err
	}
	b = b[:len(b)-FooterSize]
	if got := crc.Sum(b); got != f.tableCRC {
		return nil, meta.Errorf(meta.ErrCorrupt, "table of pages: checksum mismatch: got %08x, want %08x", got, f.tableCRC)
	}
	var t Table
	at := int64(f.pagesAt)
	d := entry.NewDecoder(b)
	for d.Rest() > 0 {
		p := Page{First: decodeShard(d), At: at, Len: d.U32(), CRC: d.U32()}
		if p.Len == 0 || len(t) > 0 && t[len(t)-1].First.Compare(p.First) >= 0 {
			d.Fail("page %d is empty or out of order", len(t))
		}
		t, at = append(t, p), at+int64(p.Len)
	}
	if at != int64(f.tableAt) {
		d.Fail("the pages end at offset %d, want %d", at, f.tableAt)
	}
	if err := d.Finish("table of pages"); err != nil {
		return nil, err
	}
	return t, nil
}

// decodeAll returns the entries of all pages.
func (f footer) decodeAll(tail []byte, size int64) ([]Entry, error) {
	b, err := from(tail, size, f.pagesAt)
	if err != nil {
		return nil, err
	}
	t, err := f.table(tail, size)
	if err != nil {
		return nil, err
	}
	all := make([]Entry, 0, min(int(f.entries), len(b)/fixedEntrySize))
	for _, p := range t {
		entries, err := p.appendTo(all, b[:p.Len])
		if err != nil {
			return nil, err
		}
		if len(all) > 0 && all[len(all)-1].Shard.Compare(p.First) >= 0 {
			return nil, meta.Errorf(meta.ErrCorrupt, "the page at offset %d overlaps its predecessor", p.At)
		}
		all, b = entries, b[p.Len:]
	}
	if len(all) != int(f.entries) {
		return nil, meta.Errorf(meta.ErrCorrupt, "the pages hold %d entries, want %d", len(all), f.entries)
	}
	return all, nil
}
