package ttlcache

import (
	"sync"
	"time"
)

// Cache maps keys to values for a limited time. Callers share the values and must not change them.
type Cache[K comparable, V any] struct {
	ttl      time.Duration
	capacity int

	mu                sync.Mutex
	current, previous map[K]item[V]
	rotated           time.Time // when the current generation began
}

type item[V any] struct {
	value  V
	stored time.Time
}

// New returns a cache whose entries expire after ttl. Each generation holds at most capacity entries.
func New[K comparable, V any](ttl time.Duration, capacity int) *Cache[K, V] {
	return &Cache[K, V]{ttl: ttl, capacity: capacity}
}

// Get returns the value of a key, unless it is missing or has expired.
func (c *Cache[K, V]) Get(key K) (value V, ok bool) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.get(key, now)
}

// Keep is [Cache.Get], and starts the TTL of the entry again.
func (c *Cache[K, V]) Keep(key K) (value V, ok bool) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if value, ok = c.get(key, now); ok {
		c.put(key, value, now)
	}
	return value, ok
}

func (c *Cache[K, V]) get(key K, now time.Time) (value V, ok bool) {
	it, ok := c.current[key]
	if !ok {
		it, ok = c.previous[key]
	}
	if !ok || now.Sub(it.stored) >= c.ttl {
		return value, false
	}
	return it.value, true
}

// Put stores a value. If the current generation is full, Put empties it first: the keys that
// are in use are soon stored again.
func (c *Cache[K, V]) Put(key K, value V) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(key, value, now)
}

func (c *Cache[K, V]) put(key K, value V, now time.Time) {
	c.rotate(now)
	if len(c.current) >= c.capacity || c.current == nil {
		c.current = make(map[K]item[V])
	}
	c.current[key] = item[V]{value, now}
	delete(c.previous, key) // Otherwise get would find the old value after an overflow.
}

// Delete removes a key.
func (c *Cache[K, V]) Delete(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.current, key)
	delete(c.previous, key)
}

// Prune frees the memory of expired entries. The owner of the cache calls it periodically.
func (c *Cache[K, V]) Prune() {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rotate(now)
}

// rotate begins a new generation if the current one is as old as the TTL. c.mu is held.
func (c *Cache[K, V]) rotate(now time.Time) {
	if now.Sub(c.rotated) >= c.ttl {
		c.current, c.previous, c.rotated = nil, c.current, now
	}
}

// Clear removes all entries and frees their memory.
func (c *Cache[K, V]) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current, c.previous = nil, nil
}
