package wal

import (
	"container/list"
	"slices"
	"sort"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

const (
	// maxCachedEntry is the size above which an entry is not cached. One system call for an entry of
	// that size costs about as much as the copy into the cache.
	maxCachedEntry = 4 << 10
	// maxBlock bounds the unit of eviction, and the search for an entry within it.
	maxBlock = 32 << 10
	// blockOverhead is the memory of a block beside its entries.
	blockOverhead = 144
)

// Account is charged for the memory of the log's cache. Its methods must not block or call the log.
type Account interface {
	// Allowance returns how many bytes the cache may hold now.
	Allowance() int64
	// Add charges bytes, or gives them back if the number is negative.
	Add(bytes int64)
}

// block holds consecutive entries of one shard. Bytes that were added to it never change, so a reader
// uses them without a lock and without a copy, also after the block was evicted.
type block struct {
	entryRun
	shard *shard
	use   *list.Element // Its place in cache.byUse.
}

// entryRun is the encoded entries from first up to, but not including, next.
type entryRun struct {
	first, next meta.LSN
	data        []byte
}

// cache keeps the small entries of each shard together in memory. In the log they lie between those of
// other shards, so reading them takes a system call for each.
//
// It holds only entries that the index has. The log's mutex guards it.
type cache struct {
	account Account // Nil if the log has no cache.
	bytes   int64
	byUse   list.List // Of *block, the least recently used first.
	misses  recentMisses
}

// append adds the entry that has just become the last one of a shard.
func (c *cache) append(s *shard, e *entry.Entry) {
	if c.account == nil || e.Size() > maxCachedEntry {
		return
	}
	size := e.Size()
	if n := len(s.cached); n > 0 && s.cached[n-1].next == e.LSN {
		last := s.cached[n-1]
		if e.Size() <= cap(last.data)-len(last.data) {
			last.data = e.Append(last.data)
			last.next++
			c.byUse.MoveToBack(last.use)
			return
		}
		// Blocks grow with the shard, so that many slow shards leave little memory unused.
		size = max(size, min(cap(last.data)*3/2, maxBlock))
	}
	c.insert(s, entryRun{e.LSN, e.LSN + 1, e.Append(slices.Grow([]byte(nil), size))})
}

// insert adds entries of which none is cached, and evicts others to make space.
func (c *cache) insert(s *shard, r entryRun) {
	b := &block{entryRun: r, shard: s}
	b.use = c.byUse.PushBack(b)
	s.cached = slices.Insert(s.cached, s.findBlock(r.first), b)
	c.charge(b.memory())
	c.shrink(c.account.Allowance())
}

func (b *block) memory() int64 { return int64(cap(b.data)) + blockOverhead }

func (c *cache) charge(bytes int64) {
	c.bytes += bytes
	c.account.Add(bytes)
}

// findBlock returns the place of the block that holds an LSN, or of the first one after it.
func (s *shard) findBlock(lsn meta.LSN) int {
	return sort.Search(len(s.cached), func(i int) bool { return s.cached[i].next > lsn })
}

// shrink evicts the least recently used blocks until the cache holds at most so many bytes.
func (c *cache) shrink(allowance int64) {
	for c.bytes > max(allowance, 0) {
		b := c.byUse.Front().Value.(*block)
		i := b.shard.findBlock(b.first)
		c.remove(b.shard, i, i+1)
	}
}

// remove evicts a shard's blocks from place i up to place j.
func (c *cache) remove(s *shard, i, j int) {
	for _, b := range s.cached[i:j] {
		c.byUse.Remove(b.use)
		c.charge(-b.memory())
	}
	s.cached = slices.Delete(s.cached, i, j)
	if len(s.cached) == 0 {
		s.cached = nil
	}
}

// removeFrom evicts every block that has an entry from an LSN on.
func (c *cache) removeFrom(s *shard, lsn meta.LSN) {
	c.remove(s, s.findBlock(lsn), len(s.cached))
}

// removeBelow evicts every block that has an entry below an LSN, so that no byte of that entry stays in memory.
func (c *cache) removeBelow(s *shard, lsn meta.LSN) {
	c.remove(s, 0, sort.Search(len(s.cached), func(i int) bool { return s.cached[i].first >= lsn }))
}

// find appends the consecutive runs that hold a shard's entries from an LSN on, up to at least most bytes.
func (c *cache) find(runs []entryRun, s *shard, from meta.LSN, most int) []entryRun {
	for _, b := range s.cached[s.findBlock(from):] {
		if b.first > from || len(runs) > 0 && most <= 0 {
			break
		}
		if len(runs) > 0 { // The first block may hold much below from.
			most -= len(b.data)
		}
		runs = append(runs, b.entryRun)
		from = b.next
		c.byUse.MoveToBack(b.use)
	}
	return runs
}

// ShrinkCache evicts entries until the cache holds at most so many bytes.
func (l *Log) ShrinkCache(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index.cache.shrink(bytes)
	l.index.cache.misses = recentMisses{}
}
