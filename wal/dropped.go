package wal

import (
	"math"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// Dropped entries stay in their file until it is used again. The log remembers where, without keeping
// any file from being recycled, erased or removed. It does so only for long runs: scattered entries
// would cost more memory and more reads than they save.
const (
	minDroppedBytes  = 1 << 20 // Of one drop.
	minDroppedExtent = 8 << 10 // On average.
)

// fileUse is a log file with the header of one use.
type fileUse struct {
	logFile
	over atomic.Bool // The file is about to be written again, or removed.
}

// endUse is called with the log's mutex when a free file is taken.
func (f *logFile) endUse() {
	if f.use != nil {
		f.use.over.Store(true)
		f.use = nil
	}
}

type droppedExtent struct {
	Extent
	in  *fileUse
	end meta.Offset // Offsets from this one on are not looked for in it.
}

// remember notes the places of a shard's entries below an LSN, before they are dropped.
func (x *index) remember(s *shard, below meta.LSN) {
	n := sort.Search(len(s.extents), func(i int) bool { return s.extents[i].First >= below })
	var bytes int64
	for _, e := range s.extents[:n] {
		bytes += int64(e.Bytes)
	}
	if s.replacing > 0 || bytes < max(minDroppedBytes, int64(n)*minDroppedExtent) {
		return
	}
	for i, e := range s.extents[:n] {
		f := x.file(e.Position)
		if f == nil {
			continue
		}
		if f.use == nil || f.use.over.Load() {
			f.use = &fileUse{logFile: logFile{name: f.name, f: f.f, header: f.header, size: f.size}}
		}
		end := meta.Offset(math.MaxUint64)
		if i+1 < len(s.extents) {
			end = s.extents[i+1].Offset
		}
		e.Next = min(e.Next, below)
		x.dropped[s.number] = append(x.dropped[s.number], droppedExtent{e, f.use, end})
	}
}

// queued notes records that may replace a shard's entries. Until they are applied, a drop may concern
// the new entries while the index still has the old ones.
func (x *index) queued(s *shard, records []Record) {
	for i := range records {
		if k := records[i].Kind; k == Truncate || k == Base || k == Forget {
			s.replacing++
			delete(x.dropped, s.number)
		}
	}
}

// pruneDropped forgets the extents whose files were used again.
func (x *index) pruneDropped() {
	for n, all := range x.dropped {
		x.dropped[n] = slices.DeleteFunc(all, func(e droppedExtent) bool { return e.in.over.Load() })
		if len(x.dropped[n]) == 0 {
			delete(x.dropped, n)
		}
	}
}

// ReadDropped returns consecutive batches that [Log.Drop] has dropped, if they are still on the disk and
// verify. The first is the last one that it finds at or below the offset, so the caller must check where
// that batch ends. Further ones follow up to about most bytes. room provides their memory.
func (l *Log) ReadDropped(n ShardNumber, from meta.Offset, most int, room func(n int) []byte) (batches []entry.Entry) {
	bytes := 0
	for _, e := range l.droppedFrom(n, from, most) {
		if len(batches) > 0 && e.Offset > from && bytes+e.entryBytes() > most {
			break
		}
		full := false
		err := span{e.Extent, &e.in.logFile}.walkIn(room(int(e.Bytes)), func(_ Position, h entry.Header, encoded []byte) bool {
			if h.Offset <= from {
				batches, bytes = batches[:0], 0
			}
			b, size, err := entry.View(encoded)
			full = err != nil || len(batches) > 0 && bytes+size > most
			if !full && h.Kind == entry.Batch {
				batches, bytes = append(batches, b), bytes+size
			}
			return !full
		})
		if err != nil || e.in.over.Load() {
			e.in.over.Store(true) // The rest of the file was probably erased too.
			return nil
		}
		if full {
			break
		}
	}
	if len(batches) == 0 || batches[0].Offset > from {
		return nil
	}
	return batches
}

// droppedFrom returns consecutive dropped extents from the one that may hold an offset.
func (l *Log) droppedFrom(n ShardNumber, from meta.Offset, most int) (run []droppedExtent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.index.dropped[n]
	i := sort.Search(len(all), func(i int) bool { return all[i].Offset > from }) - 1
	if i < 0 || from >= all[i].end {
		return nil
	}
	for i > 0 && all[i-1].Position == all[i].Position { // Two drops have split it, and both parts have its first offset.
		i--
	}
	for bytes := 0; i < len(all) && bytes-2*maxExtent < most; i++ {
		if all[i].in.over.Load() || len(run) > 0 && all[i-1].Next != all[i].First {
			break
		}
		run, bytes = append(run, all[i]), bytes+int(all[i].Bytes)
	}
	return run
}
