package tiering

import (
	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/diskcache"
)

// CachePruner removes deleted streams from a store's disk cache. Not safe for concurrent use.
type CachePruner struct{ disk *diskcache.Pruner }

// CachePruner returns a pruner for the store's disk cache.
func (s *Store) CachePruner() *CachePruner { return &CachePruner{s.disk.Pruner()} }

// Prune removes every incarnation for which list does not call keep. It calls list only
// when that can make a difference; changed says that streams may have been deleted since
// the last call.
func (p *CachePruner) Prune(changed bool, list func(keep func(meta.StreamName, meta.Incarnation)) error) error {
	return p.disk.Prune(changed, func(keep func(folder string)) error {
		return list(func(n meta.StreamName, i meta.Incarnation) {
			home := streamPath(n) + "/" + meta.Hex(i) + "/"
			keep(manifestFolder + home)
			keep(streamFolder + home)
		})
	})
}
