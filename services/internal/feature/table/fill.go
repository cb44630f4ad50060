package table

import (
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/fill"
)

// Survey adds the keys and the request ids of each index, and of each namespace. indexBytes returns a shard's
// current limit, which an index learns only with its next operation.
func (s *Service) Survey(to *fill.Survey, indexBytes func(meta.ShardID) int64) {
	s.keyPool.Survey(to, fill.TableMemory)
	s.requestPool.Survey(to, fill.RequestIDMemory)
	s.mu.Lock()
	leaders := slices.Collect(maps.Values(s.leaders))
	s.mu.Unlock()
	for _, l := range leaders {
		c := l.config.Load()
		l.mu.Lock()
		bytes, requests := l.index.bytes, len(l.answers.byID)
		if l.overflow.err != nil && !l.built { // The index was given up.
			bytes = max(bytes, l.overflow.limit)
		}
		l.mu.Unlock()
		fill.Add(to, fill.TableIndex, c.ID, bytes, indexBytes(c.ID))
		fill.Add(to, fill.RequestIDs, c.ID, requests, maxRequests)
	}
}
