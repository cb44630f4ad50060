package wal

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// cacheView is what the cache had of a shard when a read began.
type cacheView struct {
	runs      []entryRun
	following int    // The size of the extent after the runs, or 0 if there is none.
	rewrites  uint32 // Of the shard.
}

// readThrough returns entries from the cache for as long as it has them, and the following ones from the files.
func (l *Log) readThrough(n ShardNumber, from meta.LSN, most int, c *Cursor) ([]entry.Entry, error) {
	if l.opts.Cache == nil {
		return l.readOn(n, from, most, c)
	}
	return l.readView(l.viewCache(make([]entryRun, 0, 16), n, from, most), n, from, most, c)
}

// readView is readThrough with a view of the cache, which may be out of date by now.
func (l *Log) readView(view cacheView, n ShardNumber, from meta.LSN, most int, c *Cursor) ([]entry.Entry, error) {
	cached, bytes, complete := view.read(from, most)
	if complete {
		return cached, nil
	}
	stored, err := l.readOn(n, from+meta.LSN(len(cached)), most-bytes, c)
	if c.Cache && len(stored) > 1 {
		l.cacheRead(n, stored, view.rewrites)
	}
	switch {
	case len(cached) == 0:
		return stored, err
	case err != nil, len(stored) == 1 && bytes+stored[0].Size() > most:
		return cached, nil // The next call begins with that entry.
	case l.rewritten(n, view.rewrites):
		return cached, nil // The stored entries may not be the ones that followed these.
	}
	return append(cached, stored...), nil
}

// viewCache returns the runs that [cache.find] appends.
func (l *Log) viewCache(runs []entryRun, n ShardNumber, from meta.LSN, most int) cacheView {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	if s == nil {
		return cacheView{}
	}
	view := cacheView{runs: l.index.cache.find(runs, s, from, most), rewrites: s.rewrites}
	if len(view.runs) == 0 {
		return view
	}
	if i := s.find(view.runs[len(view.runs)-1].next); i < len(s.extents) {
		view.following = s.extents[i].entryBytes()
	}
	return view
}

// read returns the view's entries from an LSN on, and their size. It reports whether the read is
// complete, because no further entry exists or fits.
func (v *cacheView) read(from meta.LSN, most int) (entries []entry.Entry, bytes int, complete bool) {
	if len(v.runs) == 0 {
		return nil, 0, false
	}
	entries = make([]entry.Entry, 0, expectedCached(v.runs, from, most))
	for _, r := range v.runs {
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
	return entries, bytes, v.following == 0 || bytes+v.following > most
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

// rewritten reports whether entries of a shard were replaced or removed since it had a count of rewrites.
func (l *Log) rewritten(n ShardNumber, rewrites uint32) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	return s == nil || s.rewrites != rewrites
}

// cacheRead adds the leading small entries of a repeated read to the cache, unless the shard has lost them since it began.
func (l *Log) cacheRead(n ShardNumber, entries []entry.Entry, rewrites uint32) {
	runs := encodeRuns(l.admitted(n, entries))
	if len(runs) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	if s == nil || s.rewrites != rewrites || entries[0].LSN < s.start {
		return
	}
	for _, r := range runs {
		if i := s.findBlock(r.first); i == len(s.cached) || s.cached[i].first >= r.next {
			l.index.cache.insert(s, r)
		}
	}
}

// admitted returns the leading entries of a read that are worth caching.
func (l *Log) admitted(n ShardNumber, entries []entry.Entry) []entry.Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	if s == nil {
		return nil
	}
	entries = entries[:s.scattered(entries)]
	if len(entries) == 0 {
		return nil
	}
	bytes := 0
	for i := range entries {
		bytes += entries[i].Size()
	}
	c := &l.index.cache
	if !c.misses.repeats(miss{n, entries[0].LSN}, bytes, c.account.Allowance()) {
		return nil
	}
	return entries
}

// scattered returns how many of the leading entries lie in small extents, and are not cached yet.
// A large extent is read with one system call anyway.
func (s *shard) scattered(entries []entry.Entry) int {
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
