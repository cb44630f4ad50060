package sdk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// haul is one range of a segment on its way.
//
//	GET --> answered --(the reader comes soon)--> it reads block after block from the connection
//	            +------(it does not)------------> blocks are read ahead, into memory
//
// The first way is for a store and a reader that are both quick: the kernel's buffers are all
// the read-ahead that it takes, and one block's memory, which stays in the processor's cache,
// serves the whole scan. That costs a quarter less.
type haul struct {
	http    connect.HTTPClient
	url     string
	store   bool // it comes from the object store
	gaps    bool // compaction has removed the records that it lacks
	first   uint64
	parts   []part
	buffers *batch.Pool
	silent  time.Duration // is given up after so long without a byte

	handed chan struct{} // passes body to the reader
	blocks chan []byte   // read ahead; has room for all; closed at the end
	err    error         // valid once blocks is closed

	body  io.Reader
	watch *silenceTimer
	stop  context.CancelFunc
	taken bool // body is the reader's
}

// part is a block, or as much of it as lies in a range.
type part struct {
	of    *varvev1.SegmentBlock
	bytes uint64
}

func length(parts []part) (bytes uint64) {
	for _, p := range parts {
		bytes += p.bytes
	}
	return bytes
}

// units is how much of the read-ahead the range takes.
func (h *haul) units() uint64 {
	return max(1, (min(length(h.parts), serverRange)+rangeUnit/2)/rangeUnit)
}

// served reports whether a span comes from the server that named it.
func served(span *varvev1.SegmentSpan) bool { return strings.HasPrefix(span.GetUrl(), "/") }

// hauls cuts what was found into ranges.
func (c *Client) hauls(e *endpoint, found *varvev1.LocateSegmentsResponse) (list []*haul) {
	for _, span := range found.GetSpans() {
		like := haul{http: c.http.store, url: span.GetUrl(), store: true, gaps: span.GetGaps(), first: span.GetFirstByte(), buffers: &c.buffers, silent: max(3*c.options.Heartbeat, c.options.ConnectTimeout)}
		ranges := aligned
		if served(span) {
			like.http, like.url, like.store, ranges = e.plain, e.base+like.url, false, wholeBlocks
		}
		for _, parts := range ranges(span) {
			h := like
			h.parts, h.handed, h.blocks = parts, make(chan struct{}), make(chan []byte, len(parts))
			list = append(list, &h)
			like.first += length(parts)
		}
	}
	return list
}

// aligned cuts a span at the multiples of storeRange in its object. A store reads and checks
// whole pieces of its own, and so twice each one that a range ends in.
func aligned(span *varvev1.SegmentSpan) (ranges [][]part) {
	at := span.GetFirstByte()
	for _, k := range span.GetBlocks() {
		for left := uint64(k.GetLength()); left > 0; {
			if len(ranges) == 0 || at%storeRange == 0 {
				ranges = append(ranges, nil)
			}
			n, last := min(left, storeRange-at%storeRange), &ranges[len(ranges)-1]
			*last, at, left = append(*last, part{k, n}), at+n, left-n
		}
	}
	return ranges
}

// wholeBlocks cuts a span between its blocks, as servers want it, into ranges of about the
// same size.
func wholeBlocks(span *varvev1.SegmentSpan) (ranges [][]part) {
	var parts []part
	for _, k := range span.GetBlocks() {
		parts = append(parts, part{k, uint64(k.GetLength())})
	}
	for len(parts) > 0 {
		count := max(1, (length(parts)+serverRange/2)/serverRange)
		n := max(1, len(parts)/int(count))
		ranges, parts = append(ranges, parts[:n]), parts[n:]
	}
	return ranges
}

// run asks for the range, and reads it ahead until the reader takes over.
func (h *haul) run(ctx context.Context) {
	defer close(h.blocks)
	ctx, h.stop = context.WithCancel(ctx)
	defer h.stop()
	h.watch = newSilenceTimer(h.stop)
	h.watch.start(h.silent)
	body, err := h.get(ctx)
	h.watch.stop()
	if h.body, h.err = body, err; err != nil {
		return
	}
	defer body.Close()
	for i := range h.parts {
		if h.hand(ctx, i) {
			<-ctx.Done()
			return
		}
		var block []byte
		if block, h.err = h.read(i, nil); h.err != nil {
			return
		}
		h.blocks <- block
	}
}

// hand offers the reader the connection before the i-th part, and reports whether it was
// taken. Before the first it waits for that a while.
func (h *haul) hand(ctx context.Context, i int) bool {
	if i == 0 {
		select {
		case h.handed <- struct{}{}:
			return true
		case <-ctx.Done():
		case <-time.After(grace):
		}
	}
	select {
	case h.handed <- struct{}{}:
		return true
	default:
		return false
	}
}

func (h *haul) get(ctx context.Context) (io.ReadCloser, error) {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, h.url, nil)
	if err != nil {
		return nil, err
	}
	q.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", h.first, h.first+length(h.parts)-1))
	answer, err := h.http.Do(q)
	if err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusPartialContent {
		return nil, errors.Join(errors.New(answer.Status), answer.Body.Close())
	}
	return h.watch.observe(answer), nil
}

// read takes the next part, which is the i-th, off the connection, and appends it to what there is
// of its block.
func (h *haul) read(i int, block []byte) ([]byte, error) {
	p, from := h.parts[i], len(block)
	if size := p.of.GetLength(); size > largest {
		return nil, fmt.Errorf("invalid block size %d", size)
	} else if block == nil {
		block = h.buffers.Get(int(size))
	}
	h.watch.start(h.silent)
	defer h.watch.stop()
	block = block[:from+int(p.bytes)]
	_, err := io.ReadFull(h.body, block[from:])
	return block, err
}

// block is read for the reader, whether or not the part was read ahead.
func (h *haul) block(i int, begun []byte) ([]byte, error) {
	for !h.taken || len(h.blocks) > 0 {
		select {
		case <-h.handed:
			h.taken = true
		case ahead, ok := <-h.blocks:
			switch {
			case !ok:
				return nil, h.err
			case begun == nil:
				return ahead, nil
			}
			return append(begun, ahead...), nil
		}
	}
	if i == len(h.parts)-1 {
		defer h.stop()
	}
	return h.read(i, begun)
}
