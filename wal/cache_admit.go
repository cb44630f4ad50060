package wal

import "github.com/varve-io/varve/meta"

// recentMisses decides which reads of the files fill the cache: those that were made shortly before too.
// A scan of more than the cache holds would otherwise copy every entry, only to evict it again.
//
// The zero value remembers no read.
type recentMisses struct {
	reads map[miss]struct{}
	bytes int64 // Of those reads.
}

// miss is where a read of the files began.
type miss struct {
	shard ShardNumber
	first meta.LSN
}

// repeats notes a read of so many bytes, and reports whether it is still known from an earlier time. All reads are
// forgotten when they exceed the cache's allowance, because the cache could not have kept them either.
func (m *recentMisses) repeats(read miss, bytes int, allowance int64) bool {
	if _, known := m.reads[read]; known {
		return true
	}
	size := int64(max(bytes, maxCachedEntry)) // This bounds the number of reads.
	if m.reads == nil || m.bytes+size > allowance {
		*m = recentMisses{reads: map[miss]struct{}{}}
	}
	m.reads[read] = struct{}{}
	m.bytes += size
	return false
}
