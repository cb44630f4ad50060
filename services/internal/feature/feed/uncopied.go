package feed

import (
	"iter"

	"github.com/varve-io/varve/meta"
)

// FirstUncopied yields each feed of a source that this broker leads, with the first offset that the feed may lack.
// Stable is the source's stable offset, beyond which no feed has copied.
func (s *Service) FirstUncopied(id meta.ShardID, stable meta.Offset) iter.Seq2[meta.StreamName, meta.Offset] {
	return func(yield func(meta.StreamName, meta.Offset) bool) {
		if !s.Matches(id.Stream) {
			return
		}
		for r := range s.routesOf(id.Stream) {
			if !yield(r.row.Name, r.firstUncopied(id, stable)) {
				return
			}
		}
	}
}

func (r *route) firstUncopied(id meta.ShardID, stable meta.Offset) meta.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	src := r.sources[id]
	if src == nil { // A route knows every source that has readable records for it.
		return stable
	}
	return src.copied.next
}
