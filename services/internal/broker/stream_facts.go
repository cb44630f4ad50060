package broker

import (
	"hash/maphash"
	"maps"
	"sync"
	"weak"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// streamFacts is what a shard keeps of its stream even at rest: the settings in effect, and enough
// to put the stream's row into an archive mark without asking the catalog.
type streamFacts struct {
	common  *commonFacts // It is shared and read-only.
	created meta.Micros
	request string
}

// commonFacts is the part that most streams have in common, and that is therefore kept once.
type commonFacts struct {
	own, effective catalog.StreamConfig
	shards         uint32
	updated        meta.Micros // Most streams are never updated.
}

// factsKey is the comparable form of [commonFacts].
type factsKey struct {
	own, effective catalog.ConfigKey
	shards         uint32
	updated        meta.Micros
}

func (c *commonFacts) key() factsKey {
	return factsKey{c.own.Key(), c.effective.Key(), c.shards, c.updated}
}

// factsTable finds the one copy of each [commonFacts], without keeping it in memory once no shard refers to it.
// The zero value is ready for use. Its lock is held during no other call.
type factsTable struct {
	mu      sync.Mutex
	seed    maphash.Seed
	byHash  map[uint64]weak.Pointer[commonFacts]
	pruneAt int // The number of entries at which the unused ones are removed.
}

// of returns the facts of a stream. They compare as equal to those of an earlier call if the stream has not changed.
func (t *factsTable) of(st *Stream) streamFacts {
	common := t.share(commonFacts{st.Config, st.Effective, st.Shards, st.Updated})
	return streamFacts{common, st.Created, st.Request}
}

func (t *factsTable) share(facts commonFacts) *commonFacts {
	key := facts.key()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byHash == nil {
		t.seed = maphash.MakeSeed()
		t.byHash = map[uint64]weak.Pointer[commonFacts]{}
	}
	hash := maphash.Comparable(t.seed, key)
	if known := t.byHash[hash].Value(); known != nil && known.key() == key {
		return known
	}
	if len(t.byHash) >= t.pruneAt {
		t.prune()
	}
	shared := new(facts)
	t.byHash[hash] = weak.Make(shared)
	return shared
}

// prune removes the entries whose facts were collected. The table then doubles before the next call, so that the
// cost for each new entry is constant.
func (t *factsTable) prune() {
	maps.DeleteFunc(t.byHash, func(_ uint64, facts weak.Pointer[commonFacts]) bool {
		return facts.Value() == nil
	})
	t.pruneAt = 2*len(t.byHash) + 1
}

func (f *streamFacts) known() bool { return f.common != nil }

// row returns the row of a shard's stream without its revision, or false if it was never read.
func (f *streamFacts) row(id meta.ShardID) (catalog.StreamRow, bool) {
	if !f.known() {
		return catalog.StreamRow{}, false
	}
	c := f.common
	return catalog.StreamRow{Name: id.Stream, Incarnation: id.Incarnation, Shards: c.shards, Config: c.own, Created: f.created, Updated: c.updated, Request: f.request}, true
}
