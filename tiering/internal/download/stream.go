package download

import (
	"context"
	"slices"
	"sync"
	"time"
)

// StreamStep is how many bytes are received, checksummed and sent while the processor's nearer caches have them.
const StreamStep = 256 << 10

// streamTracker decides which long ranges are streamed from the bucket to a client without being cached. A scan
// that reads everything once then evicts nothing that others need, and one small buffer serves all of it.
//
// It remembers as many bytes of ranges as the cache would have held. A range that is asked for a
// second time within those is cached, so any number of scans side by side cost two downloads.
// This is the ghost queue of 2Q (Johnson and Shasha, VLDB 1994).
type streamTracker struct {
	mu          sync.Mutex
	open        int         // Running streams. Each holds a download slot for as long as its client takes.
	recent      []byteRange // Oldest first.
	recentBytes int64
}

type byteRange struct {
	object string
	from   int64
	to     int64
}

func (r byteRange) length() int64 { return r.to - r.from }

func (r byteRange) overlaps(other byteRange) bool {
	return r.object == other.object && r.from < other.to && other.from < r.to
}

// begin reports whether a range may be streamed. If so, the caller calls end.
func (t *streamTracker) begin(r byteRange, mostOpen int, rememberBytes int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open >= mostOpen {
		return false
	}
	if slices.ContainsFunc(t.recent, r.overlaps) {
		return false
	}
	t.open++
	t.recent = append(t.recent, r)
	t.recentBytes += r.length()
	for len(t.recent) > 0 && t.recentBytes > rememberBytes {
		t.recentBytes -= t.recent[0].length()
		t.recent = t.recent[1:]
	}
	return true
}

func (t *streamTracker) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open--
}

func (t *streamTracker) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open
}

// tryStream yields the bytes of a long range that nobody else reads, as they arrive. It returns how much it
// sent, and whether the client wants more. It stops at any failure without an error: the read through the cache
// then tries again and reports it. Slow clients can hold a quarter of the download slots in this way.
func (d *Downloader) tryStream(ctx context.Context, src RangeSource, yield func([]byte, error) bool) (sent rangeProgress, more bool) {
	if src.Len() <= RequestBlocks {
		return rangeProgress{}, true
	}
	whole := rangeOf(src)
	if d.fasterInParallel(whole.length()) {
		return rangeProgress{}, true
	}
	middle := src.Block(src.Len() / 2).Key
	if d.cache.Has(middle) {
		return rangeProgress{}, true
	}
	if !d.streams.begin(whole, d.opt.Slots.size()/4, d.opt.CacheBytes) {
		return rangeProgress{}, true
	}
	defer d.streams.end()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopWatching := context.AfterFunc(d.cache.ctx, cancel)
	defer stopWatching()
	s := rangeStream{d: d, src: src, yield: yield, cancel: cancel, patience: d.opt.GetTimeout / 6, more: true}
	if d.cache.diskKnows(middle) {
		s.sendBlocks(ctx)
	} else {
		s.sendSteps(ctx)
	}
	return s.sent, s.more
}

// rangeOf returns the bytes that the blocks of a source occupy. It has at least one.
func rangeOf(src RangeSource) byteRange {
	last := src.Block(src.Len() - 1)
	return byteRange{object: src.Object(0), from: src.Block(0).Key.At, to: last.Key.At + last.Len}
}

// fasterInParallel reports whether several requests through the cache bring some bytes faster than one connection.
func (d *Downloader) fasterInParallel(bytes int64) bool {
	if bytes <= distantRequest {
		return false
	}
	return d.times.get().distant() && d.cache.freeBudget() >= 4*distantRequest
}

// rangeStream is one range on its way to a client.
type rangeStream struct {
	d      *Downloader
	src    RangeSource
	yield  func([]byte, error) bool
	cancel context.CancelFunc
	// patience is how much longer the request may wait for the client. It is cancelled well before it would time
	// out, because the bucket would count a timeout as a failure and hold back all reads.
	patience time.Duration

	sent rangeProgress
	more bool // The client wants more.
}

// send gives the next bytes to the client, or cancels the stream.
func (s *rangeStream) send(ctx context.Context, data []byte) {
	if ctx.Err() != nil {
		return
	}
	if !s.sent.add(s.src, data) {
		s.cancel()
		return
	}
	began := time.Now()
	timeout := time.AfterFunc(s.patience, s.cancel)
	defer timeout.Stop()
	s.more = s.yield(data, nil)
	if !s.more {
		s.cancel()
	}
	s.patience -= time.Since(began)
}

// sendBlocks sends whole blocks, which the disk cache either has or may store.
func (s *rangeStream) sendBlocks(ctx context.Context) {
	c := s.d.cache
	s.d.readAdjacent(ctx, s.src, 0, s.src.Len(), func(i int, data []byte) {
		defer c.buffers.Put(data)
		c.disk.Asked(c.diskKey(s.src.Block(i).Key), data)
		if i != s.sent.blocks { // An earlier block has failed.
			s.cancel()
			return
		}
		s.send(ctx, data)
	})
}

// sendSteps gets the range with one request, and sends it through one buffer, in steps that end with its blocks.
func (s *rangeStream) sendSteps(ctx context.Context) {
	c := s.d.cache
	var lengths []int64
	blockEnds := map[int]int{} // For the last step of each block, that block's length.
	for i := range s.src.Len() {
		length := s.src.Block(i).Len
		for left := length; left > 0; left -= StreamStep {
			lengths = append(lengths, min(left, StreamStep))
		}
		blockEnds[len(lengths)-1] = int(length)
	}
	whole := rangeOf(s.src)
	pause := s.d.pacer.request(s.src.Len(), whole.length())
	memory := c.buffers.Get(StreamStep)
	defer c.buffers.Put(memory)
	buffer := func(n int) []byte { return memory[:n] }
	// The error is reported by the read through the cache, which continues from there.
	_ = s.d.getParts(ctx, whole.object, whole.from, lengths, buffer, func(step int, data []byte) {
		s.send(ctx, data)
		if ctx.Err() != nil {
			return
		}
		if length, ok := blockEnds[step]; ok {
			pause(length)
		}
	})
	for i := range s.sent.blocks {
		block := s.src.Block(i)
		c.disk.Passed(c.diskKey(block.Key), block.Len)
	}
}
