package sdk

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// A long read of what is archived goes past the server's records: it says where they lie,
// and they are fetched from there, as they are stored.
//
//	session --(a page behind it, and more ahead)--> locate --> ranges --> GETs at once   --> blocks, checked
//	   ^                                             ^                                         |
//	   |                                             +--(all of them are taken)----------------+--> records, in order
//	   +--(nothing more is archived, or anything fails)
//
// Nothing of this can fail a read: a session goes on behind the last record.

const (
	directAfter = 128 << 10              // bytes of a read before it is asked where the rest lies
	directMost  = 1 << 30                // between two such questions, after failures
	storeRange  = 8 << 20                // what one GET brings from the object store
	serverRange = 16 << 20               // and, about, from a server
	largest     = 32 << 20               // block that is taken
	ahead       = 64 << 20               // bytes of the ranges that are there or on their way: 8 of the store, 4 of a server
	rangeUnit   = 2 << 20                // in which ranges count against that, so that there are up to 32 small ones
	mostDirect  = 4                      // reads of a client that do this at once: each holds up to 96 MiB
	grace       = 120 * time.Millisecond // that a range waits for the reader: enough for one that takes 400 MB a second
	storeRest   = time.Minute
)

// direct is what a reader knows of records that it can fetch.
type direct struct {
	after uint64 // bytes of the read before it is asked again
	pause uint64 // bytes to the next question, after a failure
	found *varvev1.LocateSegmentsResponse
	begun []byte // a block whose rest is in the next range
}

// far reports whether a page leaves enough to read for the question where it lies.
func (r *reader) far(p *varvev1.ReadResponse) bool {
	return !r.o.relayed && !p.GetOrdered() && r.bytes >= max(r.direct.after, directAfter) && len(p.GetBatches()) > 0 &&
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
		Stream: fullName(r.o.stream), Incarnation: &r.incarnation, Lineage: &r.lineage, Shard: r.shard, Offset: from,
		ThroughServer: time.Now().UnixNano() < r.client.storeAway.Load(), AllowGaps: true,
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
	found := r.direct.found
	hauls, units := make(chan *haul, ahead/rangeUnit), make(chan struct{}, ahead/rangeUnit)
	r.direct.found, r.direct.begun = nil, nil
	running.Go(func() {
		defer close(hauls)
		for ; found != nil; found = r.ask(ctx, e, found.GetNextOffset()) {
			for _, h := range r.client.hauls(e, found) {
				for range h.units() {
					select {
					case units <- struct{}{}:
					case <-ctx.Done():
						return
					}
				}
				hauls <- h
				running.Go(func() { h.run(ctx) })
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
				r.client.http.store.CloseIdleConnections() // They may all be silent.
				r.client.storeAway.Store(time.Now().Add(storeRest).UnixNano())
			}
			r.rest()
			return false, nil
		}
		for range h.units() {
			<-units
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
	for i, p := range h.parts {
		block, err := h.block(i, r.direct.begun)
		if err != nil {
			return false, err
		}
		r.direct.begun = nil
		if len(block) < int(p.of.GetLength()) {
			r.direct.begun = block
			continue
		}
		batches, sum, err := batch.Unpack(block)
		if err != nil {
			return false, err
		}
		if sum != p.of.GetCrc32C() {
			return false, fmt.Errorf("block checksum mismatch: got %08x, want %08x", sum, p.of.GetCrc32C())
		}
		for i := range batches {
			b := &batches[i]
			if uint64(b.BaseOffset) > r.next && !h.gaps {
				return false, fmt.Errorf("expected offset %d, but found a batch at offset %d", r.next, b.BaseOffset)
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
