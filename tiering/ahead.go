package tiering

import (
	"context"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/segment"
)

// requestBlocks is how many blocks one request brings at most. A store takes little
// longer for eight than for two; where one connection is what limits a scan, more
// requests at once bring more.
const requestBlocks = 8

// distantRequest is the size of a request to a distant bucket, where one connection is slow.
const distantRequest = 2 << 20

// perRequest returns how many of some parts to download with one request.
func (u usualTimes) perRequest(by *scan, parts []part) int {
	if !u.distant() || len(parts) == 0 {
		return requestBlocks
	}
	size, request := parts[0].size, int64(distantRequest)
	if by.ranged {
		request *= 2
	}
	return int(min(max(1, (request+size/2)/size), requestBlocks))
}

// scan is one reader's way through block after block. Its window decides how far it reads ahead.
type scan struct {
	window  window
	block   cacheKey    // from which it was last looked ahead
	indexed meta.Offset // the indexes of the segments below it have been requested
	near    meta.Offset // a reader that skips to an offset below it skips no block
	listAt  meta.Offset // the end of the segment in which the scan last lacked a list of segments
	ranged  bool        // the client fetches several ranges at once, so fewer and larger requests are faster
	lost    atomic.Bool // a block was evicted unread

	// Of the cache, under its mutex:
	ahead     int64 // bytes of its shares
	over      bool
	downloads map[*downloadJob]struct{} // that it started and that are not done
	ctx       context.Context           // of the work that aside runs for it; nil before the first
	cancel    context.CancelFunc
}

// scanLimit bounds a scan through the cache. It looks at most half of the cache ahead, rounded up.
func (s *Store) scanLimit() aheadDistance {
	return aheadDistance{Blocks: s.opt.ReadAhead, Bytes: s.opt.CacheBytes - s.opt.CacheBytes/2}
}

// newScan returns the read-ahead for a reader that may stop or seek at any block.
func (s *Store) newScan() *scan { return &scan{window: speculativeWindow(s.scanLimit())} }

// enter returns how far to read ahead of a block. That is zero unless the block is new to the scan.
func (s *scan) enter(block cacheKey, usual usualTimes) aheadDistance {
	if s.block == block {
		return aheadDistance{}
	}
	s.block = block
	if s.lost.Swap(false) {
		s.window.evicted()
	}
	return s.window.distance(usual)
}

// share is the memory of a piece that a scan has not asked for yet.
//
// All scans together may have three quarters of the cache, and each no more than what is still free
// of that. So a few have long windows and many have short ones, and who comes later finds
// room whatever the others took.
type share struct {
	by    *scan
	bytes int64
}

// budget is the memory for all shares.
func (c *cache) budget() int64 { return c.limit / 4 * 3 }

// take gives a scan a share, if there is enough. mu is held.
func (c *cache) take(by *scan, bytes int64) (share, bool) { return c.takeOf(c.budget(), by, bytes) }

func (c *cache) takeOf(budget int64, by *scan, bytes int64) (share, bool) {
	if by.over || by.ahead+bytes > budget-c.ahead {
		return share{}, false
	}
	by.ahead += bytes
	c.ahead += bytes
	return share{by, bytes}, true
}

// fits reports whether a scan can have shares for all the parts. mu is held.
func (c *cache) fits(by *scan, parts []part) bool {
	bytes := int64(0)
	for _, p := range parts {
		bytes += p.size
	}
	return by.ahead+2*bytes <= c.budget()-c.ahead
}

// settle gives a share back, if there is one. mu is held.
func (c *cache) settle(k *share) {
	if k.by != nil && !k.by.over {
		k.by.ahead -= k.bytes
		c.ahead -= k.bytes
	}
	*k = share{}
}

// lose gives the share of what is evicted unread back. mu is held.
func (c *cache) lose(k *share) {
	if k.by != nil {
		k.by.lost.Store(true)
	}
	c.settle(k)
}

// end ends a scan and takes all its shares back. What was fetched stays cached for others,
// and what is on its way is cancelled unless a reader asks for it soon.
func (c *cache) end(s *scan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.over {
		c.ahead -= s.ahead
		s.ahead, s.over = 0, true
	}
	for d := range s.downloads {
		d.by = nil
		c.leave(d)
	}
	s.downloads = nil
	if s.cancel != nil {
		s.cancel()
	}
}

// part is one of several pieces that lie one behind the other in an object.
type part struct {
	key  cacheKey
	size int64
}

// prefetch starts the downloads of what is missing of parts, once it is worth a request.
// The scan asks for the first of them now, if asked says so, and for the others soon.
// Several loads the parts [from, to) and gives each as soon as it has it; what it doesn't
// give is loaded alone. It returns false if the scan lacks the memory for some parts.
func (c *cache) prefetch(by *scan, parts []part, perRequest int, asked bool, several func(ctx context.Context, from, to int, give func(i int, p piece)), alone func(ctx context.Context, i int) (piece, error)) (fits bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	nextMissing := func(i int) int {
		for i < len(parts) && !c.missing(parts[i].key) {
			i++
		}
		return i
	}
	from := nextMissing(0)
	if from > 0 && len(parts)-from < min(perRequest, len(parts)/2) {
		return true
	}
	for from < len(parts) && !c.closed {
		if from > 0 && by.ahead > 0 && !c.fits(by, parts[from:min(from+perRequest, len(parts))]) {
			return false // until the scan has made room for a whole request
		}
		var flights []*flight
		to := from
		for ; to < len(parts) && to-from < perRequest && c.missing(parts[to].key); to++ {
			f := &flight{done: make(chan struct{})}
			if to > 0 || !asked {
				var ok bool
				if f.share, ok = c.take(by, parts[to].size); !ok {
					break
				}
			}
			flights = append(flights, f)
		}
		if len(flights) == 0 {
			return false
		}
		if to == 1 && asked { // A single part is loaded by the reader that asks for it.
			from = nextMissing(1)
			continue
		}
		d := c.newDownload(len(flights)+1, by)
		for i, f := range flights {
			f.download = d
			c.flights[parts[from+i].key] = f
		}
		first := from
		c.wg.Go(func() { c.bring(parts, first, flights, several, alone) })
		from = nextMissing(to)
	}
	return true
}

// bring sees to it that the flights of parts, from one on, land.
func (c *cache) bring(parts []part, from int, flights []*flight, several func(ctx context.Context, from, to int, give func(i int, p piece)), alone func(ctx context.Context, i int) (piece, error)) {
	d := flights[0].download
	several(d.ctx, from, from+len(flights), func(i int, p piece) {
		c.land(parts[i].key, flights[i-from], p, nil)
		flights[i-from] = nil
	})
	for i, f := range flights {
		if f != nil {
			c.wg.Go(func() {
				c.run(parts[from+i].key, f, func(ctx context.Context) (piece, error) { return alone(ctx, from+i) })
			})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	d.done()
}

// has reports whether something is there or on its way.
func (c *cache) has(key cacheKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.missing(key)
}

// spare returns how much of the budget for read-ahead is free.
func (c *cache) spare() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.budget() - c.ahead
}

// peek returns what a cached index decodes to, or nil. That does not count as a use.
func (c *cache) peek(key cacheKey) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.items[key]; ok {
		return e.Value.(*item).piece.index
	}
	return nil
}

// missing reports whether something is neither there nor on its way. mu is held.
func (c *cache) missing(key cacheKey) bool {
	_, have := c.items[key]
	f, coming := c.flights[key]
	return !have && (!coming || f.download.abandoned())
}

// ahead starts the downloads of blocks that a scan asks for next; of the first of them it
// does so now, if asked says so.
func (s *Store) ahead(by *scan, ref *meta.SegmentRef, blocks []segment.Block, asked bool) (fits bool) {
	parts := make([]part, len(blocks))
	for i := range blocks {
		parts[i] = part{s.cacheKey(ref.Key, blocks[i].At), blockCost(int(blocks[i].Len))}
	}
	r := *ref
	return s.cache.prefetch(by, parts, s.times.get().perRequest(by, parts), asked, func(ctx context.Context, from, to int, give func(int, piece)) {
		s.blocks(ctx, r.Key, blocks[from:to], func(i int, b []byte) { give(from+i, newBlock(b)) })
	}, func(ctx context.Context, i int) (piece, error) { return s.loadBlock(ctx, &r, &blocks[i]) })
}

// blocks gives neighbouring blocks in order: what the disk has, and the others by one request
// for each run of them. What doesn't come, or doesn't verify, is not given.
func (s *Store) blocks(ctx context.Context, key string, blocks []segment.Block, give func(i int, b []byte)) {
	from := 0
	for i := 0; i <= len(blocks) && ctx.Err() == nil; i++ {
		var kept []byte
		if i < len(blocks) {
			if kept = s.kept(key, blocks[i].At, int64(blocks[i].Len), blocks[i].Verify); kept == nil {
				continue
			}
		}
		if from < i {
			s.run(ctx, key, blocks[from:i], func(j int, b []byte) { give(from+j, b) })
		}
		if from = i + 1; kept != nil && ctx.Err() == nil {
			give(i, kept)
		}
	}
}

// run gets neighbouring blocks by one request.
func (s *Store) run(ctx context.Context, key string, blocks []segment.Block, give func(i int, b []byte)) {
	lengths := make([]int64, len(blocks))
	for i := range blocks {
		lengths[i] = int64(blocks[i].Len)
	}
	rest := s.pace.request(len(blocks), bucket.Sum(lengths))
	_ = s.parts(ctx, key, blocks[0].At, lengths, s.cache.buffers.Get, func(i int, b []byte) { // who reads there will hear why
		if blocks[i].Verify(b) == nil {
			give(i, b)
		}
		if ctx.Err() == nil {
			rest(len(b))
		}
	})
}
