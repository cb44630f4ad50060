package wal

import (
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/wal/frame"
)

// maxExtent bounds how many bytes a reader walks to find one entry.
const maxExtent = 128 << 10

// shard is what the log knows of one shard: some 200 bytes and its extents.
// start, end and extents are what was applied, in log order; next runs ahead of
// end by what is queued.
type shard struct {
	number  ShardNumber
	id      meta.ShardID
	next    meta.LSN // the next entry to be queued
	start   meta.LSN // first local entry
	end     meta.LSN // after the last local entry
	extents []Extent // by LSN, without overlap
	live    int64    // their bytes
	cached  []*block // by LSN, without overlap

	forgotten bool     // a Forget is queued
	known     bool     // its bind record is applied, or the checkpoint names it
	shifted   bool     // extents has unused memory before its first element
	replacing int32    // queued records that remove entries
	rewrites  uint32   // counts the truncations and bases, after which an LSN may mean another entry
	boundAt   Position // of the bind record; 0 if the checkpoint names it

	// The writer's: whether it has placed the bind record, and its writes in the
	// batch being placed.
	bound      bool
	head, tail *Write
}

// placed is a frame at its place in the log: all that the index needs of it.
type placed struct {
	kind     frame.Kind
	position Position
	size     int
	header   entry.Header // Entry, Relocation
	lsn      meta.LSN     // Truncate, Base
	from     Position     // Relocation
}

// index finds entries. Its methods are the one fold of the log: the writer and
// the replay both apply frames through [index.apply], in log order.
type index struct {
	byNumber map[ShardNumber]*shard
	byID     map[meta.ShardID]*shard
	last     ShardNumber                     // the highest number ever given
	files    []*logFile                      // that hold something, by position
	dropped  map[ShardNumber][]droppedExtent // by LSN
	cache    cache
	// copyIsAppend is the twin CopyIsAppend.
	copyIsAppend bool
}

func newIndex() *index {
	return &index{byNumber: map[ShardNumber]*shard{}, byID: map[meta.ShardID]*shard{}, dropped: map[ShardNumber][]droppedExtent{}}
}

// add makes a shard known.
func (x *index) add(n ShardNumber, id meta.ShardID) *shard {
	s := &shard{number: n, id: id, next: 1, start: 1, end: 1}
	x.byNumber[n], x.byID[id] = s, s
	x.last = max(x.last, n)
	return s
}

// file finds the file that holds a position, or nil.
func (x *index) file(p Position) *logFile {
	i := sort.Search(len(x.files), func(i int) bool { return x.files[i].first() > p })
	if i == 0 || !x.files[i-1].holds(p) {
		return nil
	}
	return x.files[i-1]
}

// apply folds one frame into the index. It reports whether the frame counted: a
// relocation whose source is no longer what the index maps its LSN to does not.
func (x *index) apply(s *shard, p placed) (bool, error) {
	switch p.kind {
	case frame.Entry:
		if p.header.LSN != s.end {
			return false, meta.Errorf(meta.ErrCorrupt, "shard %d: entry %d at position %d doesn't follow %d", s.number, p.header.LSN, p.position, s.end-1)
		}
		x.insert(s, len(s.extents), p)
		s.end++
	case frame.Relocation:
		return x.relocate(s, p), nil
	case frame.Bind:
		s.known, s.boundAt = true, p.position
	case frame.Truncate:
		if p.lsn >= s.end {
			return false, meta.Errorf(meta.ErrCorrupt, "shard %d: truncate at position %d keeps up to %d, but the log ends at %d", s.number, p.position, p.lsn, s.end-1)
		}
		x.truncate(s, p.lsn)
		s.replacing = max(0, s.replacing-1) // A replay has queued nothing.
	case frame.Base:
		x.clear(s)
		s.start, s.end = p.lsn+1, p.lsn+1
		s.replacing = max(0, s.replacing-1)
	case frame.Forget:
		x.clear(s)
		s.start = s.end
		delete(x.byNumber, s.number)
		if x.byID[s.id] == s {
			delete(x.byID, s.id)
		}
	}
	return true, nil
}

// insert puts a frame's entry before extent i, or joins it to the one before.
func (x *index) insert(s *shard, i int, p placed) {
	s.live += int64(p.size)
	if f := x.file(p.position); f != nil {
		f.live += int64(p.size)
	}
	if i > 0 && s.extents[i-1].join(p) {
		return
	}
	if len(s.extents) == cap(s.extents) && len(s.extents) < 4 {
		// Most shards have few extents: no room is made for more of them than there are.
		s.extents = append(make([]Extent, 0, len(s.extents)+1), s.extents...)
	}
	s.extents = slices.Insert(s.extents, i, p.extent())
}

// extent returns the extent of this one entry.
func (p placed) extent() Extent {
	return Extent{Position: p.position, Bytes: uint32(p.size),
		First: p.header.LSN, Next: p.header.LSN + 1, Offset: p.header.Offset, Time: p.header.Time}
}

// join adds an entry that directly follows the extent, and reports whether it did.
func (e *Extent) join(p placed) bool {
	if e.Next != p.header.LSN || e.End() != p.position || int(e.Bytes)+p.size > maxExtent {
		return false
	}
	e.Bytes += uint32(p.size)
	e.Next++
	return true
}

// find returns the place of the extent that holds an LSN, or of the first one
// after it.
func (s *shard) find(lsn meta.LSN) int {
	return sort.Search(len(s.extents), func(i int) bool { return s.extents[i].Next > lsn })
}

// beginningAt returns the last extent that has an offset as its first, or the zero value. A dropped
// one has precedence, because the live part of an extent keeps the offset of its dropped part.
func (x *index) beginningAt(n ShardNumber, o meta.Offset) Extent {
	dropped := x.dropped[n]
	i := sort.Search(len(dropped), func(i int) bool { return dropped[i].Offset > o }) - 1
	if i >= 0 && dropped[i].Offset == o && o < dropped[i].end {
		return dropped[i].Extent
	}
	if s := x.byNumber[n]; s != nil {
		i = sort.Search(len(s.extents), func(i int) bool { return s.extents[i].Offset > o }) - 1
		if i >= 0 && s.extents[i].Offset == o {
			return s.extents[i]
		}
	}
	return Extent{}
}

// entryBytes is the size of the extent's live entries, or more if it has dead or relocated frames.
func (e Extent) entryBytes() int { return int(e.Bytes) - int(e.Next-e.First)*frame.HeaderSize }

// relocate moves one entry's place, if the index still maps it to the place that
// it was copied from.
func (x *index) relocate(s *shard, p placed) bool {
	lsn := p.header.LSN
	i := s.find(lsn)
	if i == len(s.extents) || s.extents[i].First > lsn || p.from < s.extents[i].Position || p.from >= s.extents[i].End() {
		if !x.copyIsAppend {
			return false
		}
		x.insert(s, i, p)
		s.end = max(s.end, lsn+1)
		s.next = max(s.next, s.end)
		return true
	}
	e := s.extents[i]
	after := e
	after.First, after.Offset, after.Time = lsn+1, p.header.Offset, p.header.Time
	e.Next = lsn
	// The old run becomes up to two, before and after the entry; both keep its
	// bytes, as a reader walks over what it doesn't want.
	x.release(s, &s.extents[i])
	parts := make([]Extent, 0, 3)
	if e.First < e.Next {
		parts = append(parts, e)
		x.hold(s, &e)
	}
	moved := p.extent()
	x.hold(s, &moved)
	if len(parts) > 0 || i == 0 || !s.extents[i-1].join(p) {
		parts = append(parts, moved)
	}
	if after.First < after.Next {
		parts = append(parts, after)
		x.hold(s, &after)
	}
	s.replaceExtent(i, parts)
	return true
}

// replaceExtent puts parts in the place of extent i. A copy forward joins thousands of extents from
// the front of a long list, so a removal moves the shorter side.
func (s *shard) replaceExtent(i int, parts []Extent) {
	if len(parts) > 0 || i >= len(s.extents)/2 {
		s.extents = slices.Replace(s.extents, i, i+1, parts...)
		return
	}
	copy(s.extents[1:], s.extents[:i])
	s.extents = s.extents[1:]
	s.shifted = true
}

func (x *index) hold(s *shard, e *Extent) {
	s.live += int64(e.Bytes)
	if f := x.file(e.Position); f != nil {
		f.live += int64(e.Bytes)
	}
}

func (x *index) release(s *shard, e *Extent) {
	s.live -= int64(e.Bytes)
	if f := x.file(e.Position); f != nil {
		f.live -= int64(e.Bytes)
	}
}

// truncate drops every entry above an LSN.
func (x *index) truncate(s *shard, keep meta.LSN) {
	s.rewrites++
	x.cache.removeFrom(s, keep+1)
	i := s.find(keep + 1)
	if i < len(s.extents) && s.extents[i].First <= keep {
		s.extents[i].Next = keep + 1
		i++
	}
	for j := i; j < len(s.extents); j++ {
		x.release(s, &s.extents[j])
	}
	s.extents = shrink(s.extents[:i])
	s.end = keep + 1
	s.start = min(s.start, s.end)
}

// drop forgets every entry below an LSN.
func (x *index) drop(s *shard, below meta.LSN) {
	below = min(below, s.end)
	if below <= s.start {
		return
	}
	x.remember(s, below)
	x.cache.removeBelow(s, below)
	i := s.find(below)
	for j := range i {
		x.release(s, &s.extents[j])
	}
	s.extents = shrink(slices.Delete(s.extents, 0, i))
	if len(s.extents) > 0 {
		s.extents[0].First = max(s.extents[0].First, below)
	}
	s.start = below
}

func (x *index) clear(s *shard) {
	s.rewrites++
	x.cache.removeFrom(s, 0)
	for i := range s.extents {
		x.release(s, &s.extents[i])
	}
	s.extents = nil
}

// shrink gives memory back when little of a list is left.
func shrink(e []Extent) []Extent {
	switch {
	case len(e) == 0:
		return nil
	case cap(e) > 16 && len(e) < cap(e)/4:
		return slices.Clone(e)
	}
	return e
}
