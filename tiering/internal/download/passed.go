package download

// PassedBytes is how much of the cache holds blocks that one scan alone has read. Readers that are
// no further apart share their downloads. A small cache keeps less, or these would evict what was read ahead.
const PassedBytes = 16 << 20

// passedBlocks lists those blocks, oldest first. Dropping them early lets scans reuse a few buffers,
// instead of filling the cache with fresh memory and evicting what other readers need.
type passedBlocks struct {
	order []passedBlock
	bytes int64
}

type passedBlock struct {
	key  CacheKey
	size int64
}

// markPassed records that a scan has left a block behind.
func (c *Cache) markPassed(key CacheKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasSingleReader(key) {
		return
	}
	size := c.items[key].Value.(*cacheItem).size
	passed := &c.passed
	passed.order = append(passed.order, passedBlock{key, size})
	passed.bytes += size
	for passed.bytes > min(PassedBytes, c.limit/8) {
		oldest := passed.order[0]
		passed.order = passed.order[1:]
		passed.bytes -= oldest.size
		if c.hasSingleReader(oldest.key) {
			c.drop(c.items[oldest.key])
		}
	}
}

// hasSingleReader reports whether a piece is cached and was asked for at most once. The caller holds c.mu.
func (c *Cache) hasSingleReader(key CacheKey) bool {
	e, ok := c.items[key]
	return ok && e.Value.(*cacheItem).gets <= 1
}
