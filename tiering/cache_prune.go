package tiering

import (
	"errors"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/diskcache"
)

// CachePruner removes deleted streams from a store's disk cache. Not safe for concurrent use.
type CachePruner struct{ disk *diskcache.Pruner }

// CachePruner returns a pruner for the store's disk cache.
func (s *Store) CachePruner() *CachePruner { return &CachePruner{s.disk.Pruner()} }

// CachedStream is an incarnation of which the disk cache has pieces.
type CachedStream struct {
	Name        meta.StreamName
	Incarnation meta.Incarnation
}

// PruneDeleted removes the incarnations that deleted returns, also if it returns an error with them, and everything
// that belongs to no stream.
func (p *CachePruner) PruneDeleted(deleted func(cached []CachedStream) ([]CachedStream, error)) error {
	folders, err := p.disk.Folders()
	var cached []CachedStream
	var unwanted []string
	byStream := map[CachedStream][]string{}
	for _, folder := range folders {
		s, ok := parseDiskFolder(folder)
		if !ok {
			unwanted = append(unwanted, folder)
			continue
		}
		if byStream[s] == nil {
			cached = append(cached, s)
		}
		byStream[s] = append(byStream[s], folder)
	}
	gone, unjudged := deleted(cached)
	for _, s := range gone {
		unwanted = append(unwanted, byStream[s]...)
	}
	return errors.Join(err, unjudged, p.disk.Remove(unwanted))
}

// parseDiskFolder reads a result of [diskFolder].
func parseDiskFolder(folder string) (CachedStream, bool) {
	kind, path, _ := strings.Cut(folder, "/")
	name, rest, ok := cutStreamPath(path)
	if !ok || kind+"/" != manifestFolder && kind+"/" != streamFolder {
		return CachedStream{}, false
	}
	incarnation, err := meta.ParseHex[meta.Incarnation](strings.TrimSuffix(rest, "/"))
	return CachedStream{name, incarnation}, err == nil
}
