package pack

import (
	"slices"

	"github.com/varve-io/varve/meta"
)

// PartSize is the usual bound of an index part.
const PartSize = 8 << 20

// PartRef names an index part and the shards that it covers.
type PartRef struct {
	Key         Key
	Size        int64
	TableAt     int64  // where the table of pages begins
	TableCRC    uint32 // identifies the part's content, because the table holds the pages' checksums
	Entries     int
	First, Last meta.ShardID
}

// Split divides sorted entries into runs for parts of at most size bytes each. The entries of a
// shard stay together, even if they alone exceed the size. The runs alias entries.
func Split(entries []Entry, size int) (runs [][]Entry) {
	start, used := 0, FooterSize
	for i := 0; i < len(entries); {
		end, need := i, tableRowSize(entries[i].Shard)
		for ; end < len(entries) && entries[end].Shard == entries[i].Shard; end++ {
			need += entries[end].encodedSize()
			if end > i && slices.Equal(entries[end].Row, entries[end-1].Row) {
				need -= len(entries[end].Row)
			}
		}
		if i > start && used+need > size {
			runs, start, used = append(runs, entries[start:i:i]), i, FooterSize
		}
		i, used = end, used+need
	}
	if start < len(entries) {
		runs = append(runs, entries[start:])
	}
	return runs
}

// EncodePart returns the bytes of an index part with at least one entry, and its reference. The
// entries must be sorted as by [Sort]. Errors are [meta.ErrInvalid].
func EncodePart(key Key, entries []Entry) ([]byte, PartRef, error) {
	if key.Kind != Part || len(entries) == 0 {
		return nil, PartRef{}, meta.Invalidf("cannot write an index part of %d entries to %s", len(entries), key)
	}
	for i := range entries {
		e := &entries[i]
		if err := e.Validate(); err != nil {
			return nil, PartRef{}, err
		}
		if e.Pack.IsZero() && !e.IsCut() || i > 0 && entries[i-1].Compare(&e.Header) > 0 {
			return nil, PartRef{}, meta.Invalidf("index part: the slice of mark %d of %s has no address or is out of order", e.Mark, e.Shard)
		}
	}
	data, f := appendEntries(nil, partMagic, entries)
	if len(data) > maxObject {
		return nil, PartRef{}, meta.Invalidf("an index part of %d bytes is too large: the limit is %d", len(data), maxObject)
	}
	return data, PartRef{
		Key: key, Size: int64(len(data)), TableAt: int64(f.tableAt), TableCRC: f.tableCRC,
		Entries: len(entries), First: entries[0].Shard, Last: entries[len(entries)-1].Shard,
	}, nil
}

// ParseTable reads a part's table from its bytes from r.TableAt on. Errors are [meta.ErrCorrupt]
// or [meta.ErrFormatLevel].
func (r *PartRef) ParseTable(tail []byte) (Table, error) {
	f, err := r.footer(tail, r.TableAt)
	if err != nil {
		return nil, err
	}
	return f.table(tail, r.Size)
}

// Decode returns all entries of a part. Errors are those of [PartRef.ParseTable].
func (r *PartRef) Decode(data []byte) ([]Entry, error) {
	f, err := r.footer(data, 0)
	if err != nil {
		return nil, err
	}
	entries, err := f.decodeAll(data, r.Size)
	if n := len(entries); err == nil && (n == 0 || entries[0].Shard != r.First || entries[n-1].Shard != r.Last) {
		return nil, meta.Errorf(meta.ErrCorrupt, "the index part does not cover the shards from %s to %s", r.First, r.Last)
	}
	return entries, err
}

// footer reads the footer from the part's bytes from an offset on, and checks it against r.
func (r *PartRef) footer(tail []byte, at int64) (footer, error) {
	f, err := parseFooter(tail, at+int64(len(tail)), partMagic)
	if err == nil && (at+int64(len(tail)) != r.Size || int64(f.tableAt) != r.TableAt || f.tableCRC != r.TableCRC || int(f.entries) != r.Entries) {
		err = meta.Errorf(meta.ErrCorrupt, "the object is not the index part that the root names")
	}
	return f, err
}
