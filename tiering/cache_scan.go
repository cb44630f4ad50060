package tiering

// passedBytes is how much of the cache holds blocks that one scan alone has read. Readers that are
// no further apart share their downloads. A small cache keeps less, or these would evict what was read ahead.
const passedBytes = 16 << 20

// passedBlocks lists those blocks, oldest first. Dropping them early lets scans reuse a few buffers,
// instead of filling the cache with fresh memory and evicting what other readers need.
type passedBlocks struct {
	order []passedBlock
	bytes int64
}

type passedBlock struct {
	key  cacheKey
	size int64
}

// passed says that a scan has left a block behind.
func (c *cache) passed(key cacheKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.items[key]
	if !ok {
		return
	}
	it, p := e.Value.(*item), &c.scanned
	if it.gets > 1 {
		return
	}
	p.order, p.bytes = append(p.order, passedBlock{key, it.size}), p.bytes+it.size
	for ; p.bytes > min(passedBytes, c.limit/8); p.order = p.order[1:] {
		p.bytes -= p.order[0].size
		if e, ok := c.items[p.order[0].key]; ok && e.Value.(*item).gets <= 1 {
			c.drop(e)
		}
	}
}
