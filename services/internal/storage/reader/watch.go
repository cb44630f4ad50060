package reader

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
)

// Watch reports the changes of a shard that this broker leads. Like a waiting cursor, it keeps the
// shard from hibernating, but it needs no goroutine.
type Watch struct {
	watcher
	service *Service
	shard   Shard
}

// Watch returns a watch, which the caller must close, or nil if this broker does not serve the shard.
// changed is called as [Service.Changed] is, and must not block.
func (s *Service) Watch(id meta.ShardID, changed func()) *Watch {
	shard := s.opts.Host.Replica(id)
	if shard == nil || !shard.Serving() {
		return nil
	}
	w := &Watch{watcher{id, changed}, s, shard}
	shard.AddReaders(1)
	s.watchers.add(&w.watcher)
	return w
}

// Serving reports whether the broker still serves the shard. Otherwise the watch misses new records.
func (w *Watch) Serving() bool { return w.shard.Serving() }

// Close ends the watch.
func (w *Watch) Close() {
	w.service.watchers.remove(&w.watcher)
	w.shard.AddReaders(-1)
}

// watcher is a [Watch] or a [Passive] reader that wants to hear of changes.
type watcher struct {
	id     meta.ShardID
	notify func()
}

// watchers lists each watcher by name and not by incarnation, so that the reader of a deleted
// stream also hears of its successor.
type watchers struct {
	count atomic.Int64 // It spares appends the lock while there is no watcher.

	mu      sync.RWMutex
	streams map[meta.StreamName]map[uint32][]*watcher
}

func (w *watchers) add(p *watcher) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.streams == nil {
		w.streams = map[meta.StreamName]map[uint32][]*watcher{}
	}
	shards := w.streams[p.id.Stream]
	if shards == nil {
		shards = map[uint32][]*watcher{}
		w.streams[p.id.Stream] = shards
	}
	shards[p.id.Shard] = append(shards[p.id.Shard], p)
	w.count.Add(1)
}

func (w *watchers) remove(p *watcher) {
	w.mu.Lock()
	defer w.mu.Unlock()
	shards := w.streams[p.id.Stream]
	shards[p.id.Shard] = slices.DeleteFunc(shards[p.id.Shard], func(other *watcher) bool { return other == p })
	if len(shards[p.id.Shard]) == 0 {
		delete(shards, p.id.Shard)
	}
	if len(shards) == 0 {
		delete(w.streams, p.id.Stream)
	}
	w.count.Add(-1)
}

func notify(list []*watcher) {
	for _, p := range list {
		p.notify()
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
