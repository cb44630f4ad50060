package wal

import (
	"fmt"
	"time"

	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
)

// arrange orders a batch: each shard's writes together, shards as they came,
// writes without a shard last.
func (w *writer) arrange(head *Write) {
	for wr := head; wr != nil; wr = wr.next {
		s := wr.shard
		if s == nil {
			continue
		}
		if s.tail == nil {
			s.head = wr
			w.runs = append(w.runs, s)
		} else {
			s.tail.sibling = wr
		}
		s.tail = wr
	}
	for _, s := range w.runs {
		for wr := s.head; wr != nil; wr = wr.sibling {
			w.order = append(w.order, wr)
		}
		s.head, s.tail = nil, nil
	}
	for wr := head; wr != nil; wr = wr.next {
		if wr.shard == nil {
			w.order = append(w.order, wr)
		}
	}
	clear(w.runs)
	w.runs = w.runs[:0]
}

func (w *writer) layOut(wr *Write) error {
	s := wr.shard
	if wr.section != nil {
		wr.section.Position = w.next()
		w.ops = append(w.ops, op{shard: s, section: wr.section})
		return nil
	}
	if s != nil && !s.bound && len(wr.Records) > 0 {
		if err := w.bind(s, bodySize(&wr.Records[0])); err != nil {
			return err
		}
	}
	for i := range wr.Records {
		if err := w.place(s, &wr.Records[i]); err != nil {
			return err
		}
	}
	for i := range wr.moves {
		if err := w.move(s, &wr.moves[i]); err != nil {
			return err
		}
	}
	return nil
}

// next is where the next frame may come at the earliest.
func (w *writer) next() Position {
	if w.building {
		return w.start + Position(w.size)
	}
	return w.end
}

// bind places a shard's identity ahead of its first frame, in the same group.
func (w *writer) bind(s *shard, firstBody int) error {
	var scratch [bindAllowance]byte
	body := appendBind(scratch[:0], s.id)
	need := frame.HeaderSize + len(body)
	if both := need + frame.HeaderSize + firstBody; int64(both) <= w.l.largest(w.l.budget) {
		need = both
	}
	if err := w.room(need); err != nil {
		return err
	}
	at := w.begin()
	w.add(body)
	w.seal(at, frame.Bind, s, frame.Sum(body))
	s.bound = true
	w.ops = append(w.ops, op{shard: s, placed: placed{kind: frame.Bind, position: w.start + Position(at.at), size: w.size - at.at}})
	return nil
}

// place appends one record's frame to the group.
func (w *writer) place(s *shard, r *Record) error {
	body := bodySize(r)
	if err := w.room(frame.HeaderSize + body); err != nil {
		return err
	}
	at := w.begin()
	p := placed{kind: frame.Kind(r.Kind), position: w.start + Position(at.at), size: frame.HeaderSize + body, lsn: r.LSN}
	var sum uint32
	var appended *entry.Entry
	switch r.Kind {
	case Entry:
		sum = w.addEntry(&r.Entry)
		p.header = r.Entry.Header
		appended = &r.Entry
	case Truncate:
		w.addNumber(uint64(r.LSN))
		sum = frame.Sum(w.body(at))
	case Base:
		w.addNumber(uint64(r.LSN))
		w.add(r.Data)
		sum = frame.Sum(w.body(at))
	case State:
		w.add(r.Data)
		sum = frame.Sum(w.body(at))
	}
	w.seal(at, p.kind, s, sum)
	w.ops = append(w.ops, op{shard: s, placed: p, entry: appended})
	return nil
}

// move places a copy of an entry. Whether it counts is decided when it is applied.
func (w *writer) move(s *shard, m *move) error {
	size := frame.HeaderSize + frame.RelocationHeader + len(m.entry)
	if err := w.room(size); err != nil {
		return err
	}
	at := w.begin()
	p := placed{kind: frame.Relocation, position: w.start + Position(at.at), size: size, header: m.header, from: m.from}
	w.addNumber(uint64(m.from))
	w.add(m.entry)
	w.seal(at, frame.Relocation, s, frame.Sum(w.body(at)))
	w.ops = append(w.ops, op{shard: s, placed: p})
	return nil
}

// seal writes the header of the frame whose body was added.
func (w *writer) seal(at slot, kind frame.Kind, s *shard, sum uint32) {
	frame.Put(w.own[at.own:], w.file.header.Salt, uint64(w.start)+uint64(at.at), kind, uint64(s.number), w.size-at.at-frame.HeaderSize, sum)
}

// room sees to an open group that can take a frame of that size.
func (w *writer) room(need int) error {
	if w.building {
		size := w.size + need
		if (size <= groupLimit || w.size == frame.GroupSize) && w.start+Position(size) <= w.file.limit() {
			return nil
		}
		if err := w.closeGroup(); err != nil {
			return err
		}
	}
	if w.at+frame.GroupSize+Position(need) > w.file.limit() {
		if err := w.roll(); err != nil {
			return err
		}
	}
	return w.openGroup()
}

func (w *writer) openGroup() error {
	w.building, w.start = true, w.at
	w.open()
	return nil
}

// closeGroup writes the group that is being built, whole blocks in one go.
func (w *writer) closeGroup() error { return w.finishGroup(0) }

// finishGroup is closeGroup for a group that names the next file by its salt.
func (w *writer) finishGroup(next uint64) error {
	if !w.building {
		w.written = laidOut{w.end, w.placed, len(w.ops)} // what was laid out was no frame
		return nil
	}
	w.building = false
	frame.PutGroup(w.own, w.file.header.Salt, frame.Group{Position: uint64(w.start), Previous: uint64(w.end), Synced: uint64(w.synced), Next: next})
	size := w.size
	w.file.writing.Lock()
	err := w.file.f.WriteAll(w.buffers(), w.file.offset(w.start))
	w.file.written, w.file.writtenFrom = w.start+Position(w.size), w.file.first()
	w.file.writing.Unlock()
	w.giveBack()
	if err != nil {
		return fmt.Errorf("writing a group to log file %s at position %d: %w", w.file.name, w.start, err)
	}
	if w.end <= w.synced {
		w.dirtySince = time.Now()
	}
	w.end = w.start + Position(size)
	w.at = w.start + Position(w.size)
	if size > frame.GroupSize {
		w.content = w.end
	}
	w.vouched = w.synced
	w.written = laidOut{w.end, w.placed, len(w.ops)}
	if cap(w.own) > 2*groupLimit {
		w.group = group{}
	}
	return nil
}
