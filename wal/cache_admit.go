package wal

import "github.com/varve-io/varve/meta"

// leastMissSize is the least that a read counts for. It bounds the number of reads that are remembered.
const leastMissSize = 1 << 10

// recentMisses decides which reads of the files fill the cache: those that repeat one of the latest.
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
// forgotten when they exceed the cache's allowance, which could not have held them all.
func (m *recentMisses) repeats(read miss, bytes int, allowance int64) bool {
	size := int64(max(bytes, leastMissSize))
	if size > allowance {
		return false
	}
	if _, known := m.reads[read]; known && m.bytes <= allowance {
		return true
	}
	if m.reads == nil || m.bytes+size > allowance {
		*m = recentMisses{reads: map[miss]struct{}{}}
	}
	m.reads[read] = struct{}{}
	m.bytes += size
	return false
}
