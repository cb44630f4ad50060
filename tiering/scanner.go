package tiering

import (
	"context"
	"iter"
	"sync"
)

// Scan loads items concurrently and yields the results in the order of the items. Bulk work uses it
// so that it does not wait for the bucket once for each block, shard or stream.
//
// Size returns how much memory the result for an item takes; if it is nil, results are small. The
// results that wait for the caller are charged to the store's cache, within the budget that all
// read-ahead shares. The next result is always loaded, so a scan advances under any budget and may
// be nested in another. A scan uses at most half of [Options.Downloads], and fewer if the bucket is overloaded.
//
// An error of load is yielded in the item's place, and the caller decides whether to go on. The
// items are iterated on the caller's goroutine. No call of load outlives the iteration.
func Scan[T, R any](ctx context.Context, s *Store, items iter.Seq[T], size func(T) int64, load func(context.Context, T) (R, error)) iter.Seq2[R, error] {
	type result struct {
		value R
		err   error
		bytes int64
		share share
		done  chan struct{}
	}
	return func(yield func(R, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var loads sync.WaitGroup
		var queue []*result
		by := new(scan)
		defer func() {
			cancel()
			loads.Wait()
			for _, r := range queue {
				s.cache.unreserve(&r.share)
			}
		}()
		by.window = knownWindow(aheadDistance{Blocks: s.opt.Downloads / 2, Bytes: firstWindow})
		pending := int64(0)
		full := func() bool {
			ahead := by.window.distance(s.times.get())
			return len(queue) >= ahead.Blocks || pending >= ahead.Bytes
		}
		next := func() bool {
			r := queue[0]
			<-r.done
			queue[0], queue = nil, queue[1:]
			pending -= r.bytes
			by.window.consumed(r.bytes, s.times.get())
			s.cache.unreserve(&r.share)
			return yield(r.value, r.err)
		}
		for item := range items {
			r := &result{bytes: smallResult, done: make(chan struct{})}
			if size != nil {
				r.bytes += size(item)
			}
			for len(queue) > 0 && (full() || !s.cache.reserve(by, r.bytes, &r.share)) {
				if !next() {
					return
				}
			}
			queue, pending = append(queue, r), pending+r.bytes
			loads.Go(func() {
				defer close(r.done)
				r.value, r.err = load(ctx, item)
			})
		}
		for len(queue) > 0 {
			if !next() {
				return
			}
		}
	}
}

const (
	smallResult = 16 << 10 // A goroutine, a request and a small document.
	firstWindow = 16 << 20
	// uncachedAhead is the budget for the scans of a store that has no cache, as that of a command.
	uncachedAhead = 128 << 20
)

// reserve takes a share for memory that is held outside the cache, and evicts as much.
func (c *cache) reserve(by *scan, bytes int64, into *share) (ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	budget := c.budget()
	if c.limit < 0 {
		budget = uncachedAhead
	}
	if bytes > 512<<10 && c.reserved+bytes > budget*3/4 { // Scans of blocks and objects leave some for replays and lookups.
		return false
	}
	if *into, ok = c.takeOf(budget, by, bytes); ok {
		c.reserved += bytes
		c.evict()
	}
	return ok
}

func (c *cache) unreserve(k *share) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reserved -= k.bytes
	c.settle(k)
}
