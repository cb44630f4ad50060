package table

import (
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/memory"
)

const (
	// defaultCacheBytes is the size of the cache of a service without accounts.
	defaultCacheBytes = 64 << 20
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

// cache holds recently written and read values of all shards. When the young generation has half of
// what the account may hold, it replaces the old one.
type cache struct {
	account *memory.Account

	mu                   sync.Mutex
	young, old           map[valueID][]byte
	youngBytes, oldBytes int64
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
	if c.young == nil || c.youngBytes >= c.account.Allowance()/2 {
		c.dropOld()
	}
	c.young[id] = value
	c.chargeYoung(int64(len(value) + valueOverhead))
}

func (c *cache) chargeYoung(bytes int64) {
	c.youngBytes += bytes
	c.account.Add(bytes)
}

// dropOld replaces the old generation by the young one. The caller holds c.mu.
func (c *cache) dropOld() {
	c.account.Add(-c.oldBytes)
	c.old, c.oldBytes = c.young, c.youngBytes
	c.young, c.youngBytes = map[valueID][]byte{}, 0
}

// shrink drops generations until the cache holds at most the given bytes.
func (c *cache) shrink(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.youngBytes+c.oldBytes > bytes {
		c.dropOld()
	}
}

// forget frees a value that was overwritten.
func (c *cache) forget(id valueID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if value, ok := c.young[id]; ok {
		delete(c.young, id)
		c.chargeYoung(-int64(len(value) + valueOverhead))
	}
}

func (c *cache) clear() { c.shrink(0) }
