package tiering

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering/diskcache"
	"github.com/varve-io/varve/tiering/segment"
)

// passage lets long ranges go from the bucket to a client without being cached. A scan that
// reads everything once then washes out nothing that others come back to, and a little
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

// through yields the bytes of a long span that nobody else wants, as they come, and returns
// how far it got. It ends early, without a word, at whatever goes wrong: the way through the cache
// tries again and says why. Slow clients can hold a quarter of the downloads so.
//
// The request is given up once it has waited for the client for a sixth of its time. Were it to
// time out, the bucket would count as failing, and everybody's reads would be held back.
func (s *Store) through(ctx context.Context, span Span, yield func([]byte, error) bool) (sent progress, more bool) {
	key, blocks := span.Segment.Key, span.Blocks
	if s.times.get().distant() && span.Length() > distantRequest && s.cache.spare() >= 4*distantRequest {
		return sent, true // Several requests through the cache are faster than one connection.
	}
	if len(blocks) <= requestBlocks || s.cache.has(s.cacheKey(key, blocks[len(blocks)/2].At)) || !s.passage.enter(span, s.opt.Downloads/4, s.opt.CacheBytes) {
		return sent, true
	}
	defer s.passage.leave()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	more = true
	patience := s.opt.GetTimeout / 6
	send := func(b []byte) {
		if ctx.Err() != nil || !sent.add(blocks, b) {
			cancel()
			return
		}
		began := time.Now()
		defer time.AfterFunc(patience, cancel).Stop()
		if more = yield(b, nil); !more {
			cancel()
		}
		patience -= time.Since(began)
	}
	onDisk := func(i int) diskcache.Key { return s.cacheKey(key, blocks[i].At).file() }
	if !s.cache.disk.Knows(onDisk(len(blocks) / 2)) {
		s.stream(ctx, span, send)
		for i := range sent.blocks {
			s.cache.disk.Passed(onDisk(i), int64(blocks[i].Len))
		}
		return sent, more
	}
	s.blocks(ctx, key, blocks, func(i int, b []byte) {
		defer s.cache.buffers.Put(b)
		if s.cache.disk.Asked(onDisk(i), b); i != sent.blocks {
			cancel()
		}
		send(b)
	})
	return sent, more
}

// progress is how much of a span was sent.
type progress struct {
	blocks int    // whole ones
	bytes  int    // of the next
	sum    uint32 // of those
}

// add counts the next bytes of a block, unless they are its last and it does not verify.
func (p *progress) add(blocks []segment.Block, b []byte) bool {
	switch k, sum := &blocks[p.blocks], crc.Update(p.sum, b); {
	case p.bytes+len(b) < int(k.Len):
		p.bytes, p.sum = p.bytes+len(b), sum
	case sum != k.CRC:
		return false
	default:
		*p = progress{blocks: p.blocks + 1}
	}
	return true
}

// rest is what was not sent of the next block, which is given whole and verified.
func (p *progress) rest(block []byte) ([]byte, error) {
	if crc.Sum(block[:p.bytes]) != p.sum {
		return nil, meta.Errorf(meta.ErrUnavailable, "the beginning of a block was damaged in transit from the bucket: request it again")
	}
	block, *p = block[p.bytes:], progress{blocks: p.blocks + 1}
	return block, nil
}

// streamStep is how many bytes are received, summed and sent while the processor's nearer caches have them.
const streamStep = 256 << 10

// stream gets a span by one request, and hands it on unchecked, in steps that end with its blocks.
func (s *Store) stream(ctx context.Context, span Span, send func([]byte)) {
	var lengths []int64
	ends := map[int]int{} // the last step of each block, and that block's bytes
	for _, k := range span.Blocks {
		for left := int64(k.Len); left > 0; left -= streamStep {
			lengths = append(lengths, min(left, streamStep))
		}
		ends[len(lengths)-1] = int(k.Len)
	}
	rest := s.pace.request(len(span.Blocks), span.Length())
	memory := s.cache.buffers.Get(streamStep)
	defer s.cache.buffers.Put(memory)
	_ = s.parts(ctx, span.Segment.Key, span.Blocks[0].At, lengths, func(n int) []byte { return memory[:n] }, func(i int, b []byte) { // who goes on from there will hear why
		if send(b); ends[i] > 0 && ctx.Err() == nil {
			rest(ends[i])
		}
	})
}
