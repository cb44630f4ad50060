package rowpage

import (
	"container/list"
	"slices"
	"sort"
	"sync"
)

const (
	// cacheBytes limits the decoded pages of a cache.
	cacheBytes = 16 << 20
	// maxHints is enough for the pages of about two million streams.
	maxHints = 1 << 16
)

// Cache keeps the decoded pages that were used last, and remembers the keys of many more as hints. A hint may name a
// page that has been replaced. The zero value is ready.
type Cache struct {
	mu     sync.Mutex
	byKey  map[string]*list.Element
	recent list.List // Of *Page, the most recently used first.
	bytes  int
	hints  []*Ref // They are sorted, and do not overlap.
}

// Get returns the decoded page with a key, or nil.
func (c *Cache) Get(key string) *Page {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.byKey[key]
	if e == nil {
		return nil
	}
	c.recent.MoveToFront(e)
	return e.Value.(*Page)
}

// Add keeps a decoded page.
func (c *Cache) Add(p *Page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey == nil {
		c.byKey = map[string]*list.Element{}
	}
	if c.byKey[p.Key] != nil {
		return
	}
	c.byKey[p.Key] = c.recent.PushFront(p)
	c.bytes += p.memory()
	for c.bytes > cacheBytes {
		c.remove(c.recent.Back())
	}
}

func (c *Cache) remove(e *list.Element) {
	p := c.recent.Remove(e).(*Page)
	delete(c.byKey, p.Key)
	c.bytes -= p.memory()
}

func (p *Page) memory() int { return cap(p.data) + 4*cap(p.starts) + len(p.Key) + len(p.Lower) + 200 }

// Hint returns the page that covered a row's key when it was last seen.
func (c *Cache) Hint(key string) (Ref, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := c.firstAbove(key)
	if i == len(c.hints) || !c.hints[i].Covers(key) {
		return Ref{}, false
	}
	return *c.hints[i], true
}

// Note makes a page the hint for its range, and forgets the pages that it overlaps.
func (c *Cache) Note(r Ref) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.hints) >= maxHints {
		c.hints = nil
	}
	first := c.firstAbove(r.Lower)
	end := first
	for ; end < len(c.hints) && c.hints[end].Lower < r.Upper; end++ {
		if old := c.hints[end].Key; old != r.Key && c.byKey[old] != nil {
			c.remove(c.byKey[old])
		}
	}
	c.hints = slices.Replace(c.hints, first, end, &r)
}

// firstAbove returns the position of the first hint whose upper bound is above a key.
func (c *Cache) firstAbove(key string) int {
	return sort.Search(len(c.hints), func(i int) bool { return c.hints[i].Upper > key })
}
