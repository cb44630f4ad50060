package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
)

// span is an extent with its file, pinned so that it is not recycled meanwhile.
type span struct {
	extent Extent
	file   *logFile // nil if the file was lost
}

// pin takes hold of a shard's extents from place i on, until about most bytes.
// Called with the mutex.
func (l *Log) pin(s *shard, i int, most int64) []span {
	end := i
	for bytes := int64(0); end < len(s.extents) && (end == i || bytes < most); end++ {
		bytes += int64(s.extents[end].Bytes)
	}
	spans := make([]span, 0, end-i)
	var f *logFile
	for _, e := range s.extents[i:end] {
		if f == nil || !f.holds(e.Position) {
			f = l.index.file(e.Position)
		}
		if f != nil {
			f.pins.Add(1)
		}
		spans = append(spans, span{e, f})
	}
	return spans
}

func unpin(spans []span) {
	for _, sp := range spans {
		if sp.file != nil {
			sp.file.pins.Add(-1)
		}
	}
}

// walk reads an extent and calls visit with each live entry's encoded bytes and
// the position of its frame, in order of LSN, until visit returns false. The error
// is a [*Damage]. A corrupt frame that holds no live entry is passed over.
func (sp span) walk(visit func(at Position, h entry.Header, encoded []byte) bool) error {
	return sp.walkIn(make([]byte, sp.extent.Bytes), visit)
}

// walkIn is walk with a buffer of the extent's size.
func (sp span) walkIn(b []byte, visit func(at Position, h entry.Header, encoded []byte) bool) error {
	e := sp.extent
	if sp.file == nil || e.End() > sp.file.limit() {
		return &Damage{e.First, e.Next, meta.Errorf(meta.ErrCorrupt, "no log file holds positions %d to %d, with entries %d to %d", e.Position, e.End(), e.First, e.Next-1)}
	}
	if err := sp.file.readAt(b, e.Position); err != nil {
		return &Damage{e.First, e.Next, err}
	}
	want := e.First
	var corrupt error // the first bad frame since the last entry before want
	missing := func(next meta.LSN) error {
		if corrupt == nil {
			corrupt = meta.Errorf(meta.ErrCorrupt, "log file %s: entry %d is missing from the frames at position %d to %d", sp.file.name, want, e.Position, e.End())
		}
		return &Damage{want, min(next, e.Next), corrupt}
	}
	for at := 0; want < e.Next; {
		if at >= len(b) {
			return missing(e.Next)
		}
		position := e.Position + Position(at)
		h, body, err := frame.Decode(b[at:], sp.file.header.Salt, uint64(position))
		if err != nil {
			corrupt = cmp.Or(corrupt, fmt.Errorf("log file %s, position %d: %w", sp.file.name, position, err))
			at = sp.resync(b, at+1)
			continue
		}
		at += h.Size()
		if h.Kind == frame.Relocation && len(body) >= frame.RelocationHeader {
			body = body[frame.RelocationHeader:]
		} else if h.Kind != frame.Entry {
			continue
		}
		head, _, err := entry.Peek(body)
		if err != nil {
			return &Damage{want, want + 1, fmt.Errorf("log file %s, position %d: %w", sp.file.name, position, err)}
		}
		if head.LSN > want {
			return missing(head.LSN)
		}
		if corrupt = nil; head.LSN < want {
			continue
		}
		want++
		if !visit(position, head, body) {
			return nil
		}
	}
	return nil
}

// Cursor remembers where a reader of one shard is, so that one who follows the tail
// doesn't walk the same frames again for each entry. The zero value knows nothing.
// Not safe for concurrent use.
type Cursor struct {
	// Room, unless nil, gives the n bytes of memory that entries are read into.
	Room func(n int) []byte
	// WholeExtents ends a read before an extent that fits only in part, unless that is its first.
	// The result may be up to 128 KiB shorter, but a sequential reader reads no byte twice.
	WholeExtents bool
	// Cache keeps the scattered entries that are read from the files repeatedly, for other readers.
	Cache bool

	lsn meta.LSN // the last entry that was returned
	at  Position // and the place of its frame then
}

func (c *Cursor) room(n int) []byte {
	if c.Room == nil {
		return make([]byte, n)
	}
	return c.Room(n)
}

// narrow cuts off what lies before the cursor. An entry that was moved since, or is
// gone, is not at its old place in any extent: positions are never used twice.
func (c *Cursor) narrow(e *Extent) {
	if c.at > e.Position && c.at < e.End() && c.lsn > e.First && c.lsn < e.Next {
		e.Bytes, e.Position, e.First = uint32(e.End()-c.at), c.at, c.lsn
	}
}

// Read returns whole entries of a shard from an LSN on: at least one if there is
// one, and then up to about most bytes. Payloads must not be changed. An LSN at the
// end gives none. Below the start, above the end, and for a shard that isn't
// known the error is [ErrNotLocal]; bytes that don't verify are a
// [meta.ErrCorrupt] with file and position. Entries are readable once they are
// acknowledged.
func (l *Log) Read(n ShardNumber, from meta.LSN, most int) ([]entry.Entry, error) {
	return l.ReadOn(n, from, most, &Cursor{})
}

// ReadOn is [Log.Read] for a reader that goes on where its last call ended.
func (l *Log) ReadOn(n ShardNumber, from meta.LSN, most int, c *Cursor) ([]entry.Entry, error) {
	entries, err := l.readThrough(n, from, most, c)
	if err != nil && !errors.Is(err, ErrNotLocal) {
		err = l.damaged(n, err)
	}
	return entries, err
}

// readOn reads the files and raises no event. Corruption is believed only when a second
// attempt meets it too: the entries may have been dropped and erased during the first.
func (l *Log) readOn(n ShardNumber, from meta.LSN, most int, c *Cursor) ([]entry.Entry, error) {
	entries, err := l.readOnce(n, from, most, c)
	if errors.Is(err, meta.ErrCorrupt) {
		return l.readOnce(n, from, most, c)
	}
	return entries, err
}

func (l *Log) readOnce(n ShardNumber, from meta.LSN, most int, c *Cursor) ([]entry.Entry, error) {
	l.mu.Lock()
	s := l.index.byNumber[n]
	if s == nil || from < s.start || from > s.end {
		l.mu.Unlock()
		return nil, fmt.Errorf("shard %d, entry %d: %w", n, from, ErrNotLocal)
	}
	// The first extent may hold much below from.
	spans := l.pin(s, s.find(from), int64(most)+maxExtent)
	l.mu.Unlock()
	defer unpin(spans)
	if len(spans) > 0 {
		if c.lsn < from {
			c.narrow(&spans[0].extent)
		}
		spans[0].extent.First = max(spans[0].extent.First, from)
	}
	entries := slices.Grow([]entry.Entry(nil), expectedEntries(spans, most))
	bytes := 0
	var memory []byte // for the next extents
	for i, sp := range spans {
		if e := sp.extent; len(entries) > 0 && (c.WholeExtents || e.Next == e.First+1) && bytes+e.entryBytes() > most {
			break // The next call would read this extent again.
		}
		n := int(sp.extent.Bytes)
		if len(memory) < n {
			memory = c.room(sharedBuffer(spans[i:], most-bytes))
		}
		buffer := memory[:n:n]
		memory = memory[n:]
		err := sp.walkIn(buffer, func(at Position, _ entry.Header, encoded []byte) bool {
			e, size, err := entry.View(encoded)
			if err != nil {
				return false // a frame that verifies holds an entry that does
			}
			if len(entries) > 0 && bytes+size > most {
				bytes = most
				return false
			}
			entries, bytes = append(entries, e), bytes+size
			c.lsn, c.at = e.LSN, at
			return bytes < most
		})
		if err != nil {
			if len(entries) > 0 {
				return entries, nil // the next call meets it at its own place
			}
			return nil, err
		}
		if bytes >= most && len(entries) > 0 {
			break
		}
	}
	return entries, nil
}

// expectedEntries estimates how many entries a read of about most bytes finds in spans.
func expectedEntries(spans []span, most int) (n int) {
	for _, sp := range spans {
		count, size := int(sp.extent.Next-sp.extent.First), max(1, sp.extent.entryBytes())
		if size > most {
			return n + 1 + count*max(most, 0)/size
		}
		n += count
		most -= size
	}
	return n
}

// smallExtent is the size up to which extents share a buffer. Each entry of a slow shard is an extent.
const smallExtent = 4 << 10

// sharedBuffer returns the size of a buffer for the first span, and for the small ones after it
// that a read of most bytes takes too.
func sharedBuffer(spans []span, most int) int {
	size := int(spans[0].extent.Bytes)
	most -= spans[0].extent.entryBytes()
	for _, sp := range spans[1:] {
		most -= sp.extent.entryBytes()
		if most < 0 || sp.extent.Bytes > smallExtent || size+int(sp.extent.Bytes) > maxExtent {
			break
		}
		size += int(sp.extent.Bytes)
	}
	return size
}

// damaged reports a failed read, unless it failed because the log has closed its files.
func (l *Log) damaged(n ShardNumber, err error) error {
	if errors.Is(err, fs.ErrClosed) {
		return meta.Errorf(meta.ErrUnavailable, "reading shard %d: %w", n, ErrClosed)
	}
	err = fmt.Errorf("reading shard %d: %w", n, err)
	if f := l.opts.Events.Damaged; f != nil {
		f(n, err)
	}
	return err
}

// Peek describes the extent that begins at an offset, live or dropped, from the index alone: its first
// entry and the size of its payloads. Both are 0 if no extent begins there. They are hints, because an
// extent may include commands and dead frames.
func (l *Log) Peek(n ShardNumber, o meta.Offset) (first meta.LSN, payloadBytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.index.beginningAt(n, o)
	return e.First, e.entryBytes() - int(e.Next-e.First)*entry.HeaderSize
}

// FindOffset returns the batch entry that holds an offset; false when no local one
// does. Of the last batch only the caller knows where its offsets end: any offset
// from its first on finds it.
func (l *Log) FindOffset(n ShardNumber, o meta.Offset) (lsn meta.LSN, found bool, err error) {
	return l.search(n, func() (meta.LSN, bool, error) { return l.findOffset(n, o) })
}

// search runs a lookup, and once more if it meets corruption, for the reason of [Log.readOn].
func (l *Log) search(n ShardNumber, find func() (meta.LSN, bool, error)) (meta.LSN, bool, error) {
	lsn, found, err := find()
	if errors.Is(err, meta.ErrCorrupt) {
		lsn, found, err = find()
	}
	if err != nil {
		return 0, false, l.damaged(n, err)
	}
	return lsn, found, nil
}

func (l *Log) findOffset(n ShardNumber, o meta.Offset) (lsn meta.LSN, found bool, err error) {
	for back := 0; ; back++ {
		sp, ok := l.near(n, func(e Extent) bool { return e.Offset <= o }, -1-back)
		if !ok {
			return 0, false, nil
		}
		seen := false
		var hidden error // damage that may hold the offset
		for sp.extent.First < sp.extent.Next {
			var d *Damage
			if !errors.As(sp.walk(func(_ Position, h entry.Header, _ []byte) bool {
				if h.Offset > o {
					return false
				}
				// An entry that starts at or below the offset ends the batch before it.
				seen, lsn, found, hidden = true, h.LSN, h.Kind == entry.Batch, nil
				return true
			}), &d) {
				break
			}
			hidden, sp.extent.First = d, d.Next
		}
		unpin([]span{sp})
		if hidden != nil {
			return 0, false, hidden
		}
		if seen {
			return lsn, found, nil
		}
	}
}

// FindTime returns the first batch entry whose append time is not before t; false
// when no local one is.
func (l *Log) FindTime(n ShardNumber, t meta.Micros) (lsn meta.LSN, found bool, err error) {
	return l.search(n, func() (meta.LSN, bool, error) { return l.findTime(n, t) })
}

func (l *Log) findTime(n ShardNumber, t meta.Micros) (lsn meta.LSN, found bool, err error) {
	for on := 0; !found; on++ {
		sp, ok := l.near(n, func(e Extent) bool { return e.Time < t }, on-1)
		if !ok {
			if on == 0 {
				continue // no extent begins before t: start with the first one
			}
			return 0, false, nil
		}
		err := sp.walk(func(_ Position, h entry.Header, _ []byte) bool {
			lsn, found = h.LSN, h.Kind == entry.Batch && h.Time >= t
			return !found
		})
		unpin([]span{sp})
		if err != nil {
			return 0, false, err
		}
	}
	return lsn, true, nil
}

// near pins the extent that lies step after the first one that before says no to;
// step -1 is the last one it says yes to.
func (l *Log) near(n ShardNumber, before func(Extent) bool, step int) (span, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	if s == nil {
		return span{}, false
	}
	i := step + sort.Search(len(s.extents), func(i int) bool { return !before(s.extents[i]) })
	if i < 0 || i >= len(s.extents) {
		return span{}, false
	}
	spans := l.pin(s, i, 1)
	if len(spans) == 0 {
		return span{}, false
	}
	return spans[0], true
}
