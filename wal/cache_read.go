package wal

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// readThrough returns entries from the cache for as long as it has them, and the following ones from the files.
func (l *Log) readThrough(n ShardNumber, from meta.LSN, most int, c *Cursor) ([]entry.Entry, error) {
	entries, bytes, complete := l.readCached(n, from, most)
	if complete {
		return entries, nil
	}
	stored, err := l.readOn(n, from+meta.LSN(len(entries)), most-bytes, c)
	if c.Cache && len(stored) > 1 {
		l.cacheRead(n, stored, c.at)
	}
	if len(entries) == 0 {
		return stored, err
	}
	if err != nil || len(stored) == 1 && bytes+stored[0].Size() > most {
		return entries, nil // The next call begins with that entry.
	}
	return append(entries, stored...), nil
}

// readCached returns the cached entries from an LSN on, and their size. It reports whether the read is
// complete, because no further entry exists or fits.
func (l *Log) readCached(n ShardNumber, from meta.LSN, most int) (entries []entry.Entry, bytes int, complete bool) {
	runs, following := l.findCached(make([]entryRun, 0, 16), n, from, most)
	if len(runs) == 0 {
		return nil, 0, false
	}
	entries = make([]entry.Entry, 0, expectedCached(runs, from, most))
	for _, r := range runs {
		for data := r.data; len(data) > 0; {
			e, size, _ := entry.View(data) // The cache has encoded it.
			data = data[size:]
			if e.LSN < from {
				continue
			}
			if len(entries) > 0 && bytes+size > most {
				return entries, bytes, true
			}
			entries = append(entries, e)
			bytes += size
		}
	}
	return entries, bytes, following == 0 || bytes+following > most
}

// findCached is [cache.find]. It also returns the size of the extent that follows the runs, or 0 if none does.
func (l *Log) findCached(runs []entryRun, n ShardNumber, from meta.LSN, most int) (_ []entryRun, following int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	if s == nil {
		return nil, 0
	}
	runs = l.index.cache.find(runs, s, from, most)
	if len(runs) == 0 {
		return nil, 0
	}
	if i := s.find(runs[len(runs)-1].next); i < len(s.extents) {
		following = s.extents[i].entryBytes()
	}
	return runs, following
}

// expectedCached estimates how many entries a read of about most bytes takes from runs.
func expectedCached(runs []entryRun, from meta.LSN, most int) int {
	bytes := 0
	for _, r := range runs {
		bytes += len(r.data)
	}
	next := runs[len(runs)-1].next
	average := bytes / int(next-runs[0].first)
	return min(int(next-from), max(most, 0)/average+1)
}

// cacheRead adds the leading small entries of a read to the cache. The last entry was read at a position.
func (l *Log) cacheRead(n ShardNumber, entries []entry.Entry, at Position) {
	if l.opts.Cache == nil {
		return
	}
	runs := encodeRuns(entries[:l.scattered(n, entries)])
	if len(runs) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	// Positions are never used twice. If the last entry is still at its own, none before it was replaced.
	s := l.index.byNumber[n]
	if s == nil || entries[0].LSN < s.start || !s.holdsAt(entries[len(entries)-1].LSN, at) {
		return
	}
	for _, r := range runs {
		if i := s.findBlock(r.first); i == len(s.cached) || s.cached[i].first >= r.next {
			l.index.cache.insert(s, r)
		}
	}
}

// scattered returns how many of the leading entries are worth caching. Each lies in a small extent, and is
// not cached yet. A large extent is read with one system call anyway.
func (l *Log) scattered(n ShardNumber, entries []entry.Entry) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	if s == nil {
		return 0
	}
	first := entries[0].LSN
	limit := first + meta.LSN(len(entries))
	if i := s.findBlock(first); i < len(s.cached) {
		limit = min(limit, max(s.cached[i].first, first))
	}
	next := first
	for _, e := range s.extents[s.find(first):] {
		if next >= limit || e.Bytes > maxCachedEntry {
			break
		}
		next = e.Next
	}
	return int(min(next, limit) - first)
}

// holdsAt reports whether the extent of an LSN includes a position.
func (s *shard) holdsAt(lsn meta.LSN, at Position) bool {
	i := s.find(lsn)
	if i == len(s.extents) {
		return false
	}
	e := s.extents[i]
	return e.First <= lsn && e.Position <= at && at < e.End()
}

// encodeRuns divides consecutive entries into runs of at most a block.
func encodeRuns(entries []entry.Entry) (runs []entryRun) {
	for len(entries) > 0 {
		count, size := 1, entries[0].Size()
		for count < len(entries) && size+entries[count].Size() <= maxBlock {
			size += entries[count].Size()
			count++
		}
		r := entryRun{entries[0].LSN, entries[count-1].LSN + 1, slices.Grow([]byte(nil), size)}
		for i := range count {
			r.data = entries[i].Append(r.data)
		}
		runs = append(runs, r)
		entries = entries[count:]
	}
	return runs
}
