package replica

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta/entry"
)

const (
	// maxEarlierBytes holds about 50,000 writers whose epochs and sequences are small.
	maxEarlierBytes = 512 << 10
	// maxTableBytes is the space of producers and groups in an archive mark. Earlier writers get only what those leave.
	maxTableBytes = defaultTableHard + groupReserve
	// shortIDSize is the length of the part of a writer's id that is kept.
	shortIDSize = 8
)

// earlierWriters has the last requests of the writers that newer ones have displaced from the table, oldest first:
//
//	8 bytes of the id | uvarint epoch | uvarint sequence
//
// Without them, the retry of a first request could not be told from a new writer. Every archive mark repeats them, so
// they are kept in this short form.
type earlierWriters []byte

// first returns the first request, with its id cut short, and its length. That is 0 if the bytes are malformed.
func (e earlierWriters) first() (w entry.Writer, size int) {
	if len(e) < shortIDSize {
		return w, 0
	}
	size = copy(w.ID[:shortIDSize], e)
	for _, number := range []*uint64{&w.Epoch, &w.Seq} {
		value, n := binary.Uvarint(e[size:])
		if n <= 0 {
			return w, 0
		}
		*number = value
		size += n
	}
	return w, size
}

// find returns a writer's last request and where it is. The size is 0 if the writer is not there.
func (e earlierWriters) find(id entry.WriterID) (w entry.Writer, at, size int) {
	short := id[:shortIDSize]
	if !bytes.Contains(e, short) { // This is much faster than the loop, and is the case for every new writer.
		return w, 0, 0
	}
	for ; at < len(e); at += size {
		w, size = e[at:].first()
		if bytes.HasPrefix(e[at:], short) {
			w.ID = id
			return w, at, size
		}
	}
	return entry.Writer{}, 0, 0
}

func (e earlierWriters) with(w entry.Writer) earlierWriters {
	e = append(e, w.ID[:shortIDSize]...)
	e = binary.AppendUvarint(e, w.Epoch)
	return binary.AppendUvarint(e, w.Seq)
}

func (e earlierWriters) without(id entry.WriterID) earlierWriters {
	_, at, size := e.find(id)
	return slices.Delete(e, at, at+size)
}

// within forgets the oldest writers, until the others fit into a number of bytes.
func (e earlierWriters) within(limit int) earlierWriters {
	for len(e) > max(limit, 0) {
		_, size := e.first()
		e = e[size:]
	}
	return e
}

func decodeEarlierWriters(d *entry.Decoder) earlierWriters {
	all := earlierWriters(slices.Clone(d.Bytes(d.Length32(maxEarlierBytes))))
	if len(all) == 0 {
		d.Fail("the list of earlier writers is empty")
	}
	for rest := all; len(rest) > 0; {
		_, size := rest.first()
		if size == 0 {
			d.Fail("the list of earlier writers is malformed at byte %d", len(all)-len(rest))
			return nil
		}
		rest = rest[size:]
	}
	return all
}

func (t *table) earlierWriters() earlierWriters {
	if t.writerList == nil {
		return nil
	}
	return t.writerList.earlier
}

// fitEarlierWriters keeps the state within the size of an archive mark.
func (t *table) fitEarlierWriters() {
	if list := t.writerList; list != nil {
		list.earlier = list.earlier.within(min(maxEarlierBytes, maxTableBytes-t.bytes))
	}
}
