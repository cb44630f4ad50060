package sdk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// A long read of what is archived goes past the server's records: it says where they lie,
// and they are fetched from there, as they are stored.
//
//	session --(1 MiB behind it, and more ahead)--> locate --> ranges --> 4 GETs at once --> blocks, checked
//	   ^                                             ^                                         |
//	   |                                             +--(all of them are taken)----------------+--> records, in order
//	   +--(nothing more is archived, or anything fails)
//
// Nothing of this can fail a read: a session goes on behind the last record.

const (
	directAfter = 1 << 20  // bytes of a read before it is asked where the rest lies
	directMost  = 1 << 30  // between two such questions, after failures
	rangeBytes  = 8 << 20  // about what one GET brings
	largest     = 32 << 20 // block that is taken
	lanes       = 4        // GETs at once
	waiting     = 5        // ranges that are there or on their way, so that no lane rests while another is waited for
	mostDirect  = 8        // reads of a client that do this at once: each holds up to 40 MiB
	storeRest   = time.Minute
)

// direct is what a reader knows of records that it can fetch.
type direct struct {
	after uint64 // bytes of the read before it is asked again
	pause uint64 // bytes to the next question, after a failure
	found *varvev1.LocateSegmentsResponse
}

// far reports whether a page leaves enough to read for the question where it lies.
func (r *reader) far(p *varvev1.ReadResponse) bool {
	return !r.o.relayed && r.bytes >= max(r.direct.after, directAfter) && len(p.GetBatches()) > 0 &&
		(p.Tail == nil || p.GetTail() > p.GetNextOffset()) &&
		(!r.o.counted || r.o.count > 2*r.count) && (r.o.bytes == 0 || r.o.bytes > 2*r.bytes)
}

// locate asks where the next records lie; false: read on in the session.
func (r *reader) locate(ctx context.Context, e *endpoint) bool {
	select {
	case r.client.directs <- struct{}{}:
	default:
		r.rest()
		return false
	}
	if r.direct.found = r.ask(ctx, e, r.next); r.direct.found == nil {
		<-r.client.directs
		r.rest()
		return false
	}
	return true
}

// rest puts the next question off, each time for longer.
func (r *reader) rest() {
	r.direct.pause = min(max(4*r.direct.pause, directAfter), directMost)
	r.direct.after = r.bytes + r.direct.pause
}

// ask returns where records lie from an offset on; nil when they don't, or not for us.
func (r *reader) ask(ctx context.Context, e *endpoint, from uint64) *varvev1.LocateSegmentsResponse {
	ctx, cancel := context.WithTimeout(ctx, r.client.options.ConnectTimeout)
	defer cancel()
	found, err := e.scans.LocateSegments(ctx, &varvev1.LocateSegmentsRequest{
		Stream: r.o.stream, Incarnation: &r.incarnation, Lineage: &r.lineage, Shard: r.shard, Offset: from,
		ThroughServer: time.Now().UnixNano() < r.client.storeAway.Load(),
	})
	if err != nil || len(found.GetSpans()) == 0 || found.GetNextOffset() <= from {
		return nil
	}
	return found
}

// fetch takes records from where they lie until there are no more, or something is in the
// way. Done and error are as of a session.
func (r *reader) fetch(ctx context.Context, e *endpoint) (done bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer func() { <-r.client.directs }()
	defer running.Wait()
	defer cancel()
	hauls, free, found := make(chan *haul, waiting-1), make(chan struct{}, lanes), r.direct.found
	r.direct.found = nil
	running.Go(func() {
		defer close(hauls)
		for ; found != nil; found = r.ask(ctx, e, found.GetNextOffset()) {
			for _, h := range r.client.hauls(e, found) {
				select {
				case hauls <- h:
				case <-ctx.Done():
					return
				}
				free <- struct{}{}
				running.Go(func() {
					h.run(ctx, &r.client.buffers)
					<-free
				})
			}
		}
	})
	for h := range hauls {
		done, err := r.take(h)
		if done {
			return true, err
		}
		if err != nil {
			if h.store && ctx.Err() == nil {
				r.client.storeAway.Store(time.Now().Add(storeRest).UnixNano())
			}
			r.rest()
			return false, nil
		}
	}
	r.direct.after = r.bytes + directAfter
	return false, nil
}

// take hands on the records of a range. An error without done is the range's.
//
// A block is checked here, not where it arrives: that brings it into the cache of the core that
// goes through its records, each of which would be a wait for memory otherwise.
func (r *reader) take(h *haul) (done bool, err error) {
	for _, p := range h.parts {
		block, ok := <-h.blocks
		if !ok {
			return false, h.err
		}
		batches, sum, err := batch.Unpack(block)
		if err != nil {
			return false, err
		}
		if sum != p.GetCrc32C() {
			return false, fmt.Errorf("a block sums to %08x, not to %08x", sum, p.GetCrc32C())
		}
		for i := range batches {
			b := &batches[i]
			if uint64(b.BaseOffset) > r.next {
				return false, fmt.Errorf("offset %d is followed by a batch at %d", r.next, b.BaseOffset)
			}
			if done, err := r.records(&b.Info, time.UnixMicro(b.AppendTime).UTC(), b.Data); done {
				return true, err
			}
		}
		r.spent(block)
		r.heard = time.Now()
	}
	return false, nil
}

// haul is one range of a segment on its way.
type haul struct {
	http   connect.HTTPClient
	url    string
	store  bool // it comes from the object store
	first  uint64
	parts  []*varvev1.SegmentBlock
	silent time.Duration // is given up after so long without a block

	blocks chan []byte // has room for all; closed at the end
	err    error       // valid once blocks is closed
}

// hauls cuts what was found into ranges.
func (c *Client) hauls(e *endpoint, found *varvev1.LocateSegmentsResponse) (list []*haul) {
	for _, span := range found.GetSpans() {
		at := span.GetFirstByte()
		for parts := span.GetBlocks(); len(parts) > 0; {
			h := &haul{http: c.store, url: span.GetUrl(), store: true, first: at, silent: max(3*c.options.Heartbeat, c.options.ConnectTimeout)}
			if strings.HasPrefix(h.url, "/") {
				h.http, h.url, h.store = c.scans, e.base+h.url, false
			}
			n := 0
			for size := uint64(0); n < len(parts) && (n == 0 || size+uint64(parts[n].GetLength()) <= rangeBytes); n++ {
				size += uint64(parts[n].GetLength())
				at += uint64(parts[n].GetLength())
			}
			h.parts, parts = parts[:n], parts[n:]
			h.blocks = make(chan []byte, n)
			list = append(list, h)
		}
	}
	return list
}

func (h *haul) run(ctx context.Context, buffers *batch.Pool) {
	defer close(h.blocks)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := time.AfterFunc(h.silent, cancel)
	defer watch.Stop()
	length := uint64(0)
	for _, p := range h.parts {
		if length += uint64(p.GetLength()); p.GetLength() > largest {
			h.err = fmt.Errorf("a block of %d bytes", p.GetLength())
			return
		}
	}
	h.err = h.get(ctx, length, func(body io.Reader) error {
		for _, p := range h.parts {
			block := buffers.Get(int(p.GetLength()))
			if _, err := io.ReadFull(body, block); err != nil {
				return err
			}
			watch.Reset(h.silent)
			h.blocks <- block
		}
		return nil
	})
}

func (h *haul) get(ctx context.Context, length uint64, read func(io.Reader) error) error {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, h.url, nil)
	if err != nil {
		return err
	}
	q.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", h.first, h.first+length-1))
	answer, err := h.http.Do(q)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusPartialContent {
		return errors.New(answer.Status)
	}
	return read(answer.Body)
}
