package reader

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
)

// watchers holds the [Passive] readers that want to hear of changes. They are listed by name and
// not by incarnation, so that the reader of a deleted stream also hears of its successor.
type watchers struct {
	count atomic.Int64 // It spares appends the lock while there is no watcher.

	mu      sync.RWMutex
	streams map[meta.StreamName]map[uint32][]*Passive
}

func (w *watchers) add(p *Passive) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.streams == nil {
		w.streams = map[meta.StreamName]map[uint32][]*Passive{}
	}
	shards := w.streams[p.id.Stream]
	if shards == nil {
		shards = map[uint32][]*Passive{}
		w.streams[p.id.Stream] = shards
	}
	shards[p.id.Shard] = append(shards[p.id.Shard], p)
	w.count.Add(1)
}

func (w *watchers) remove(p *Passive) {
	w.mu.Lock()
	defer w.mu.Unlock()
	shards := w.streams[p.id.Stream]
	shards[p.id.Shard] = slices.DeleteFunc(shards[p.id.Shard], func(other *Passive) bool { return other == p })
	if len(shards[p.id.Shard]) == 0 {
		delete(shards, p.id.Shard)
	}
	if len(shards) == 0 {
		delete(w.streams, p.id.Stream)
	}
	w.count.Add(-1)
}

func notify(list []*Passive) {
	for _, p := range list {
		p.changes.Add(1)
		select {
		case p.changed <- struct{}{}:
		default:
		}
	}
}

// Changed tells the watchers of a shard that this broker's replica has committed entries, has
// changed its role or has ended. It does not block, and may be called under the shard's lock.
func (s *Service) Changed(id meta.ShardID) {
	w := &s.watchers
	if w.count.Load() == 0 {
		return
	}
	w.mu.RLock()
	defer w.mu.RUnlock()
	notify(w.streams[id.Stream][id.Shard])
}

// Deleted is [Service.Changed] for all shards of a stream that was deleted.
func (s *Service) Deleted(name meta.StreamName) {
	w := &s.watchers
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, list := range w.streams[name] {
		notify(list)
	}
}
