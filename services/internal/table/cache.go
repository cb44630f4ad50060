package table

import (
	"sync"

	"github.com/varve-io/varve/meta"
)

const (
	// generationBytes bounds each of the cache's two generations.
	generationBytes = 32 << 20
	// maxCachedValue keeps a few large values from displacing all others.
	maxCachedValue = 64 << 10
	// valueOverhead is the memory that the cache counts for a value beside its bytes.
	valueOverhead = 80
)

// valueID names a record. A record never changes, so the cache needs no invalidation.
type valueID struct {
	leader uint64
	offset meta.Offset
}

// cache holds recently written and read values of all shards. When the young generation is full,
// it replaces the old one.
type cache struct {
	mu         sync.Mutex
	young, old map[valueID][]byte
	bytes      int // The size of the young generation.
}

func (c *cache) get(id valueID) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, ok := c.young[id]
	if !ok {
		if value, ok = c.old[id]; ok {
			c.add(id, value)
		}
	}
	return value, ok
}

// put keeps value, which must not be changed afterwards.
func (c *cache) put(id valueID, value []byte) {
	if len(value) > maxCachedValue {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(id, value)
}

func (c *cache) add(id valueID, value []byte) {
	if c.young == nil || c.bytes >= generationBytes {
		c.young, c.old, c.bytes = map[valueID][]byte{}, c.young, 0
	}
	c.young[id] = value
	c.bytes += len(value) + valueOverhead
}

// forget frees a value that was overwritten.
func (c *cache) forget(id valueID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if value, ok := c.young[id]; ok {
		delete(c.young, id)
		c.bytes -= len(value) + valueOverhead
	}
}

func (c *cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.young, c.old, c.bytes = nil, nil, 0
}
