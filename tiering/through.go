package tiering

import (
	"context"
	"slices"
	"sync"
	"time"
)

// passage lets long ranges go from the bucket to a client without being cached. A scan that
// reads everything once then washes out nothing that others come back to, and one block's
// memory, which stays in the processor's cache, serves all of it.
//
// It remembers as many bytes of ranges as the cache would have held. What is asked for a
// second time within those is cached, so any number of scans side by side cost two downloads.
// This is the ghost queue of 2Q (Johnson and Shasha, VLDB 1994).
type passage struct {
	mu      sync.Mutex
	open    int // ranges that pass now: each holds a download for as long as its client takes
	lately  []passed
	covered int64 // bytes of those
}

type passed struct {
	object   string
	from, to int64
}

// enter reports whether a range passes; then leave is called.
func (p *passage) enter(span Span, most int, reach int64) bool {
	r := passed{span.Segment.Key, span.Blocks[0].At, span.Blocks[0].At + span.Length()}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open >= most || slices.ContainsFunc(p.lately, func(o passed) bool { return o.object == r.object && o.from < r.to && r.from < o.to }) {
		return false
	}
	p.open++
	p.lately, p.covered = append(p.lately, r), p.covered+r.to-r.from
	for len(p.lately) > 0 && p.covered > reach {
		p.lately, p.covered = p.lately[1:], p.covered-(p.lately[0].to-p.lately[0].from)
	}
	return true
}

func (p *passage) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
}

// through yields the blocks of a long span that nobody else wants, as they come, and returns
// how many. It ends early, without a word, at whatever goes wrong: the way through the cache
// tries again and says why. Slow clients can hold a quarter of the downloads so.
//
// The request is given up once it has waited for the client for a sixth of its time. Were it to
// time out, the bucket would count as failing, and everybody's reads would be held back.
func (s *Store) through(ctx context.Context, span Span, yield func([]byte, error) bool) (n int, more bool) {
	key, blocks := span.Segment.Key, span.Blocks
	if len(blocks) <= requestBlocks || s.cache.has(s.cacheKey(key, blocks[len(blocks)/2].At)) || !s.passage.enter(span, s.opt.Downloads/4, s.opt.CacheBytes) {
		return 0, true
	}
	defer s.passage.leave()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	more = true
	patience := s.opt.GetTimeout / 6
	s.blocks(ctx, key, blocks, func(i int, b []byte) {
		defer s.cache.buffers.Put(b)
		if i != n || !more {
			cancel()
			return
		}
		s.cache.disk.Asked(s.cacheKey(key, blocks[i].At).file(), b)
		began := time.Now()
		defer time.AfterFunc(patience, cancel).Stop()
		if n, more = n+1, yield(b, nil); !more {
			cancel()
		}
		patience -= time.Since(began)
	})
	return n, more
}
