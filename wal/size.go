package wal

import "github.com/varve-io/varve/meta"

// BytesFrom estimates the size of a shard's entries from an LSN on, without reading them. The one
// extent that the LSN divides is counted in proportion to its entries.
func (l *Log) BytesFrom(n ShardNumber, from meta.LSN) (bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.index.byNumber[n]
	if s == nil {
		return 0
	}
	bytes = s.live
	for _, e := range s.extents {
		if e.First >= from {
			break
		}
		bytes -= int64(e.Bytes) * int64(min(from, e.Next)-e.First) / int64(max(e.Next-e.First, 1))
	}
	return max(bytes, 0)
}
