package reader

import (
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const (
	// minUnreadPage is the size below which a page is cheaper to read again than to keep.
	minUnreadPage = 64 << 10
	// maxRemainderBytes bounds the remainders of all shards. Each is charged remainderOverhead beside
	// its batches, for the parts of their buffers that hold other entries.
	maxRemainderBytes, remainderOverhead = 16 << 20, 256 << 10
	remainderTTL                         = 5 * time.Second
)

// position names a committed record, which never changes.
type position struct {
	id      meta.ShardID
	lineage meta.Lineage
	offset  meta.Offset
}

// remainder is the unused end of a page from the log. Its batches are verified, and belong to no pool.
type remainder struct {
	entries []entry.Entry
	bytes   int
	added   time.Time
}

// remainders holds each remainder for the next read at its position. The zero value is empty.
type remainders struct {
	mu      sync.Mutex
	all     map[position]remainder
	charged int
}

func (rs *remainders) put(at position, entries []entry.Entry) {
	r := remainder{entries, sizeOf(entries), time.Now()}
	charge := r.bytes + remainderOverhead
	if charge > maxRemainderBytes {
		return
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.remove(at)
	for other := range rs.all { // Evicting the oldest would leave nothing to readers that take turns.
		if rs.charged+charge <= maxRemainderBytes {
			break
		}
		rs.remove(other)
	}
	if rs.all == nil {
		rs.all = map[position]remainder{}
	}
	rs.all[at] = r
	rs.charged += charge
}

func (rs *remainders) take(at position) remainder {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.remove(at)
}

func (rs *remainders) prune() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for at, r := range rs.all {
		if time.Since(r.added) >= remainderTTL {
			rs.remove(at)
		}
	}
}

// remove is called with the mutex.
func (rs *remainders) remove(at position) remainder {
	r, ok := rs.all[at]
	if ok {
		delete(rs.all, at)
		rs.charged -= r.bytes + remainderOverhead
	}
	return r
}

func sizeOf(entries []entry.Entry) (bytes int) {
	for i := range entries {
		bytes += entries[i].Size()
	}
	return bytes
}

// Unread says that the caller has used the last page only below an offset. The next read from there, on
// any cursor, may then get the remaining batches from memory. Call it before [Cursor.Release].
func (c *Cursor) Unread(p *Page, from meta.Offset) {
	if from >= p.Next || p.Cold || len(p.Aborted) > 0 || sizeOf(p.Entries) < minUnreadPage {
		return
	}
	if i := slices.IndexFunc(p.Entries, func(e entry.Entry) bool { return NextOffset(e) > from }); i >= 0 {
		c.log.buffers.Forgive()
		c.service.remainders.put(position{c.id, p.Lineage, from}, slices.Clone(p.Entries[i:]))
	}
}

// readLog is [logReader.read] that begins with the remainder of an earlier page, if there is one.
func (c *Cursor) readLog(st *State, from meta.Offset, maxBytes int) ([]entry.Entry, error) {
	r := c.service.remainders.take(position{c.id, st.Lineage, from})
	n, compacted := len(r.entries), from < st.Archived && !st.Uncompacted
	if n == 0 || compacted || n > 1 && r.bytes > maxBytes || r.entries[n-1].LSN > st.Commit {
		return c.log.read(st, from, maxBytes)
	}
	next, space := NextOffset(r.entries[n-1]), maxBytes-r.bytes
	if _, size := c.log.log.Peek(st.Number, next); next < st.Tail && size < space {
		more, _ := c.log.read(st, next, space) // The next page meets the error.
		if sizeOf(more) <= space {
			return append(r.entries, more...), nil
		}
	}
	return r.entries, nil
}
