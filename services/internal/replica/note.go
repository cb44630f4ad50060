package replica

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file folds and encodes the entries of kind [entry.Note]. propose_note.go decides which are appended.

// notes is the part of a point that notes have set. Points share it, so it is never changed.
type notes struct {
	waiting   *entry.NotePayload // The last entry, if that is a note for the next batch.
	streamSeq string
	closedAt  meta.LSN     // The entry that closed the shard for good; 0 while it is open.
	closer    entry.Writer // The request that did so, if it named a writer.
}

// noted returns a copy of the point's notes.
func (p *point) noted() notes {
	if p.notes == nil {
		return notes{}
	}
	return *p.notes
}

func (p *point) setNotes(n notes) {
	if p.notes = nil; n != (notes{}) {
		p.notes = new(n)
	}
}

// final reports whether the shard is closed for good. That is not the close of an epoch.
func (p *point) final() bool { return p.notes != nil && p.notes.closedAt != 0 }

// Closed reports whether the shard takes no more records.
func (s *State) Closed() bool { return s.final() }

// Closed reports whether the committed log says that the shard takes no more records.
func (d *Durable) Closed() bool { return d.state.final() }

// EncodesClosed is [State.Closed] for an encoded state. It is false for one that cannot be decoded.
func EncodesClosed(state []byte) bool {
	if !hasVersion(state, withNotes) && !hasVersion(state, withTransactions) && !hasVersion(state, withEvictions) {
		return false
	}
	s, err := DecodeState(state)
	return err == nil && s.final()
}

// applyNotes folds an entry into the point's notes, and sets the note that takes effect with it.
func (p *point) applyNotes(it *item) {
	if it.kind != entry.Note && (p.notes == nil || p.notes.waiting == nil) {
		return
	}
	n := p.noted()
	waiting := n.waiting
	n.waiting = nil
	switch {
	case it.kind == entry.Batch:
		it.note = waiting
	case it.kind != entry.Note: // The batch was lost with its leader.
	case it.cmd.note.WithBatch:
		n.waiting = it.cmd.note
	default:
		it.note = it.cmd.note
	}
	if it.note != nil {
		n.streamSeq = cmp.Or(it.note.StreamSeq, n.streamSeq)
		if it.note.Close && n.closedAt == 0 {
			n.closedAt, n.closer = it.lsn, it.note.Writer
		}
	}
	p.setNotes(n)
}

// ofWriter reports whether the entry completes a writer's request.
func (it *item) ofWriter() bool { return it.note != nil && it.note.HasWriter() }

const (
	// maxWriters is the most writers that a shard remembers in full. They take at most 80 KiB of the space
	// that producers and groups leave in an archive mark.
	maxWriters = 2048
	writerSize = entry.WriterSize + 8
)

// writer is the last request of a writer, and the entry that completed it.
type writer struct {
	entry.Writer
	lsn meta.LSN
}

// writerList has the writers of a table. A writer is in at most one of its parts.
type writerList struct {
	recent  []writer // Sorted by id, and never empty.
	earlier earlierWriters
}

// writers returns the table's recent writers, sorted by id.
func (t *table) writers() []writer {
	if t.writerList == nil {
		return nil
	}
	return t.writerList.recent
}

// setWriters replaces both parts of the list. The earlier writers go with the last recent one: a salvage that
// keeps no recent writer cannot tell which of their requests it has kept.
func (t *table) setWriters(recent []writer, earlier earlierWriters) {
	t.writerList = nil
	if len(recent) > 0 {
		t.writerList = &writerList{recent, earlier}
	}
}

func searchWriters(list []writer, id entry.WriterID) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(w writer, id entry.WriterID) int { return bytes.Compare(w.ID[:], id[:]) })
}

// storeWriter records a committed request. In a full table, it displaces the writer that has been silent longest.
func (t *table) storeWriter(w writer, keepDisplaced bool) {
	list := t.writers()
	i, known := searchWriters(list, w.ID)
	if known {
		list[i] = w
		return
	}
	earlier := t.earlierWriters().without(w.ID)
	if list = slices.Insert(list, i, w); len(list) > maxWriters {
		oldest := slices.MinFunc(list, func(a, b writer) int { return cmp.Compare(a.lsn, b.lsn) })
		i, _ = searchWriters(list, oldest.ID)
		list = slices.Delete(list, i, i+1)
		if keepDisplaced {
			earlier = earlier.with(oldest.Writer)
		}
	}
	t.setWriters(list, earlier)
}

// lastRequest returns a writer's last request at the end of the log.
func (d *Durable) lastRequest(id entry.WriterID) (entry.Writer, bool) {
	if it := d.over.at(d.over.byName().writers[id]); it != nil {
		return it.note.Writer, true
	}
	list := d.state.table.writers()
	if i, known := searchWriters(list, id); known {
		return list[i].Writer, true
	}
	last, _, size := d.state.table.earlierWriters().find(id)
	return last, size > 0
}

// hasNotes reports whether the state needs the version withNotes.
func (s *State) hasNotes() bool { return s.notes != nil || s.table.writerList != nil }

// The flags with which the notes of a state begin.
const (
	hasWaitingNote    = 1
	hasEarlierWriters = 2 // It needs format level 6. They follow the other writers, after their length as a u32.
)

func (s *State) appendNotes(b []byte) []byte {
	le, n := binary.LittleEndian, s.noted()
	earlier := s.table.earlierWriters()
	b = append(b, hasWaitingNote*bit(n.waiting != nil)|hasEarlierWriters*bit(len(earlier) > 0))
	if n.waiting != nil {
		b = n.waiting.AppendTo(b)
	}
	b = entry.AppendString16(b, n.streamSeq)
	b = n.closer.AppendTo(le.AppendUint64(b, uint64(n.closedAt)))
	b = le.AppendUint32(b, uint32(len(s.table.writers())))
	for _, w := range s.table.writers() {
		b = le.AppendUint64(w.AppendTo(b), uint64(w.lsn))
	}
	if len(earlier) > 0 {
		b = append(le.AppendUint32(b, uint32(len(earlier))), earlier...)
	}
	return b
}

func (s *State) decodeNotes(d *entry.Decoder) {
	var n notes
	flags := d.U8()
	if flags&^(hasWaitingNote|hasEarlierWriters) != 0 {
		d.Fail("the notes have the unknown flags %#x", flags)
	}
	if flags&hasWaitingNote != 0 {
		n.waiting = d.NotePayload()
	}
	n.streamSeq, n.closedAt, n.closer = d.String16(entry.MaxStreamSeq), meta.LSN(d.U64()), d.Writer()
	list := make([]writer, count(d, maxWriters, writerSize))
	var before entry.WriterID
	for i := range list {
		w := writer{d.Writer(), meta.LSN(d.U64())}
		if bytes.Compare(w.ID[:], before[:]) <= 0 || w.lsn > s.lsn {
			d.Fail("writer %x of LSN %d is out of order", w.ID, w.lsn)
		}
		list[i], before = w, w.ID
	}
	var earlier earlierWriters
	if flags&hasEarlierWriters != 0 {
		earlier = decodeEarlierWriters(d)
	}
	if len(earlier) > 0 && len(list) == 0 {
		d.Fail("the state has earlier writers, but no recent one")
	}
	s.setNotes(n)
	s.table.setWriters(list, earlier)
	if !s.hasNotes() || n.closedAt > s.lsn || n.waiting != nil && !n.waiting.WithBatch {
		d.Fail("the notes do not fit a log that ends at LSN %d", s.lsn)
	}
}

// salvageNotes keeps the notes that are known to hold for a base that ends at lsn and next.
func (s *State) salvageNotes(lsn meta.LSN, next meta.Offset) {
	n := s.noted()
	if s.lsn != lsn {
		n.waiting = nil
	}
	if s.next > next {
		n.streamSeq = ""
	}
	if n.closedAt > lsn {
		n.closedAt, n.closer = 0, entry.Writer{}
	}
	s.setNotes(n)
	kept := slices.DeleteFunc(s.table.writers(), func(w writer) bool { return w.lsn > lsn || s.next < next })
	s.table.setWriters(kept, s.table.earlierWriters())
}
