package download

import (
	"context"
	"time"
)

// Scan is the read-ahead of one reader that goes from block to block. Its methods have one caller at a
// time, except for [Scan.Prefetch], which the functions of [Scan.Go] may call too.
type Scan struct {
	d       *Downloader
	window  window
	current CacheKey // The block that was entered last.
	// ranged says that the client fetches several ranges at once, so fewer and larger requests are faster.
	ranged bool

	// The cache's mutex guards the following.
	memory account
	jobs   map[*downloadJob]struct{} // Those that the scan started and that are not done.
	ctx    context.Context           // Of the functions of Go; nil before the first.
	cancel context.CancelFunc
}

// NewScan returns the read-ahead for a reader that may stop or seek at any block. The caller ends it.
func (d *Downloader) NewScan() *Scan {
	return &Scan{d: d, window: speculativeWindow(d.scanLimit())}
}

// newRangeScan returns the read-ahead for a range that is read to its end.
func (d *Downloader) newRangeScan() *Scan {
	return &Scan{d: d, window: knownWindow(d.scanLimit()), ranged: true}
}

// scanLimit bounds a scan through the cache. It looks at most half of the cache ahead, rounded up. That is a
// little more than the budget lets it download, so an index is requested just before its blocks fit. Any earlier,
// it might be evicted unused.
func (d *Downloader) scanLimit() Distance {
	return Distance{Blocks: d.opt.ReadAhead, Bytes: d.opt.CacheBytes - d.opt.CacheBytes/2}
}

// Enter records that the reader continues in a block, and returns how far to read ahead of it. That is zero
// unless the block is new to the scan, so that what others evict is not downloaded again with every page.
func (s *Scan) Enter(block CacheKey) Distance {
	if s.current == block {
		return Distance{}
	}
	s.current = block
	if s.memory.evicted.Swap(false) {
		s.window.evicted()
	}
	return s.window.distance(s.d.times.get())
}

// Entered reports whether [Scan.Enter] was called, which a point read does not do.
func (s *Scan) Entered() bool { return s.current != CacheKey{} }

// Waited records that the reader had to wait for a block.
func (s *Scan) Waited() { s.window.waited(time.Now(), s.d.times.get()) }

// Started reports whether the window has opened. A reader that seeks then needs a new scan.
func (s *Scan) Started() bool { return s.window.started() }

// Width returns how many blocks the window has grown to.
func (s *Scan) Width() int { return s.window.current.Blocks }

// Passed records that the reader has left a block behind, which the cache may then drop early.
func (s *Scan) Passed(block CacheKey) {
	if s.window.started() {
		s.d.cache.markPassed(block)
	}
}

// Go runs f on a goroutine for which [Downloader.Close] waits, with a context that ends with the scan.
// It does nothing after either has ended.
func (s *Scan) Go(f func(context.Context)) {
	c := s.d.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || s.memory.closed {
		return
	}
	if s.ctx == nil {
		s.ctx, s.cancel = context.WithCancel(c.ctx)
	}
	ctx := s.ctx
	c.wg.Go(func() { f(ctx) })
}

// End returns the scan's memory to the budget, and it reads no more ahead. What it has downloaded stays cached
// for others. Its running downloads are cancelled unless a reader asks for them soon.
func (s *Scan) End() {
	c := s.d.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeAccount(&s.memory)
	for j := range s.jobs {
		j.startedBy = nil
		c.leave(j)
	}
	s.jobs = nil
	if s.cancel != nil {
		s.cancel()
	}
}

// Ended reports whether [Scan.End] was called.
func (s *Scan) Ended() bool {
	c := s.d.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.memory.closed
}
