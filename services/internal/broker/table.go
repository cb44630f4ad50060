package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/replica"
)

// shardTable holds the replicas of a broker, by stream name. Its lock is never held during a
// blocking call or while a shard's lock is taken.
type shardTable struct {
	ignoreIncarnation bool // the mutation [Twins.StateByName]

	mu    sync.RWMutex
	names map[meta.StreamName]*heldName
	pins  map[meta.StreamName]int // see pin
	count int                     // of the shards in names
}

// heldName is what the table knows about one stream name.
type heldName struct {
	deleted meta.Incarnation // incarnations up to this one are known to be deleted
	shards  []*shard         // of any incarnation
}

// find returns a shard, or nil if it is not held.
func (t *shardTable) find(id meta.ShardID) *shard {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.findLocked(id)
}

func (t *shardTable) findLocked(id meta.ShardID) *shard {
	if h := t.names[id.Stream]; h != nil {
		for _, s := range h.shards {
			if s.id == id || t.ignoreIncarnation {
				return s
			}
		}
	}
	return nil
}

// route returns the shard that should get a peer's message. If the shard is not held, that is
// the same shard of another incarnation, whose answer tells the sender what is held instead;
// obsolete then reports whether the incarnation in the message is known to be deleted.
func (t *shardTable) route(id meta.ShardID) (s *shard, exact, obsolete bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if s = t.findLocked(id); s != nil {
		return s, true, false
	}
	if h := t.names[id.Stream]; h != nil {
		obsolete = id.Incarnation <= h.deleted
		for _, o := range h.shards {
			if o.id.Shard == id.Shard {
				s, obsolete = o, obsolete || o.id.Incarnation > id.Incarnation
			}
		}
	}
	return s, false, obsolete
}

// all lists the shards in the order of their ids.
func (t *shardTable) all() []*shard {
	list := t.unsorted()
	slices.SortFunc(list, func(x, y *shard) int { return x.id.Compare(y.id) })
	return list
}

// unsorted lists the shards in any order.
func (t *shardTable) unsorted() []*shard {
	t.mu.RLock()
	defer t.mu.RUnlock()
	list := make([]*shard, 0, t.count)
	for _, h := range t.names {
		list = append(list, h.shards...)
	}
	return list
}

// matching lists the shards of a name for which match is true. Match must not take a lock.
func (t *shardTable) matching(n meta.StreamName, match func(*shard) bool) (list []*shard) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if h := t.names[n]; h != nil {
		for _, s := range h.shards {
			if match(s) {
				list = append(list, s)
			}
		}
	}
	return list
}

func (t *shardTable) len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.count
}

// hasName reports whether the catalog watch must deliver the tombstones of a name.
func (t *shardTable) hasName(n meta.StreamName) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.names[n] != nil
}

// allNames lists the names for which hasName is true.
func (t *shardTable) allNames() []meta.StreamName {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Keys(t.names))
}

// addName makes hasName true for a name that has no shard yet.
func (t *shardTable) addName(n meta.StreamName) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entryLocked(n)
}

func (t *shardTable) entryLocked(n meta.StreamName) *heldName {
	h := t.names[n]
	if h == nil {
		h = &heldName{}
		t.names[n] = h
	}
	return h
}

// add inserts a shard that was recovered from the log.
func (t *shardTable) add(s *shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addLocked(s)
}

func (t *shardTable) addLocked(s *shard) {
	t.count++
	h := t.entryLocked(s.id.Stream)
	h.shards = append(h.shards, s)
	s.archive.WatchIdle()
}

// pin keeps a name in the table until unpin is called. A caller that reads a shard's row in
// order to hold the shard pins the name before the read. The watch then delivers the tombstone
// of any delete that the read missed: hold refuses the shard if the tombstone comes first, and
// the watch removes the shard otherwise.
func (t *shardTable) pin(n meta.StreamName) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entryLocked(n)
	t.pins[n]++
}

func (t *shardTable) unpin(n meta.StreamName) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pins[n]--; t.pins[n] == 0 {
		delete(t.pins, n)
		t.removeLocked(n, nil)
	}
}

// hold returns a shard, and creates an empty replica of it on b if there is none. If a later
// incarnation of the stream is held, hold returns that incarnation and no shard. The name must
// be pinned, unless the shard's row came from the watch, which also reports its removal.
func (t *shardTable) hold(b *Broker, id meta.ShardID) (s *shard, later meta.Incarnation, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.findLocked(id); s != nil {
		return s, 0, nil
	}
	if h := t.names[id.Stream]; h != nil {
		if id.Incarnation <= h.deleted {
			// The catalog answers with the same two errors for a deleted shard.
			deleted := meta.Errorf(meta.ErrDeleted, "stream %s: incarnation %d is deleted", id.Stream, id.Incarnation)
			return nil, 0, meta.Errorf(meta.ErrNotFound, "%w", deleted)
		}
		for _, o := range h.shards {
			if o.id.Incarnation > id.Incarnation {
				return nil, o.id.Incarnation, nil
			}
		}
	}
	s = newShard(b, id, 0, replica.NewDurable())
	t.addLocked(s)
	return s, 0, nil
}

// markDeleted makes hold refuse the incarnations that a tombstone covers, for as long as the
// name stays in the table. It does nothing for a name that is not in the table.
func (t *shardTable) markDeleted(stone meta.Tombstone) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.names[stone.Stream]; h != nil {
		h.deleted = max(h.deleted, stone.Through)
	}
}

// isDeleted reports whether markDeleted has covered a shard's incarnation.
func (t *shardTable) isDeleted(id meta.ShardID) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	h := t.names[id.Stream]
	return h != nil && id.Incarnation <= h.deleted
}

// remove takes shards of a name out of the table, and the name too if it has no others and
// is not pinned.
func (t *shardTable) remove(n meta.StreamName, ended ...*shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(n, ended)
}

func (t *shardTable) removeLocked(n meta.StreamName, ended []*shard) {
	h := t.names[n]
	if h == nil {
		return
	}
	before := len(h.shards)
	h.shards = slices.DeleteFunc(h.shards, func(s *shard) bool { return slices.Contains(ended, s) })
	t.count -= before - len(h.shards)
	if len(h.shards) == 0 && t.pins[n] == 0 {
		delete(t.names, n)
	}
}
