package http

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/http"
	"time"
)

// read answers a GET request that gets one chunk. If wait is set, it waits at the tail.
func (x *exchange) read(wait bool) error {
	if wait && x.query.offset == "" {
		return missingOffset()
	}
	r := reader{x: x}
	c, err := x.firstChunk(&r, wait)
	if err != nil {
		return err
	}
	h := x.w.Header()
	x.setEnd(c.next, c.closed)
	if c.upToDate {
		h.Set(headerUpToDate, "true")
	}
	if wait && (!c.closed || c.records > 0) {
		setNumber(h, headerCursor, nextCursor(x.query.cursor, time.Now()))
	}
	h.Set("Cache-Control", "no-store")
	if wait && c.records == 0 && c.upToDate {
		x.w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if x.query.offset != "now" {
		// A cache must ask each time, or it could show the records of a deleted stream.
		tag := c.etag()
		h.Set("Cache-Control", "private, no-cache")
		if h.Set("ETag", tag); matchesETag(x.r.Header, tag) {
			x.w.WriteHeader(http.StatusNotModified)
			return nil
		}
	}
	h.Set("Content-Type", r.contentType)
	if r.source.format == formatBinary {
		// The protocol's JavaScript client looks for this header before it changes to SSE.
		h.Set(headerSSEEncoding, "base64")
	}
	setNumber(h, "Content-Length", uint64(len(c.data)))
	out := x.newOutput()
	defer out.close()
	// A write fails only if the client has gone or stalled. HTTP/2 may then still use the bytes.
	if err := out.write(false, c.data); err == nil && !wait { // A long poll shares its chunk.
		x.server.bodies.Put(c.data)
	}
	return nil
}

// firstChunk returns the chunk for a response, which is empty if a wait has timed out.
func (x *exchange) firstChunk(r *reader, wait bool) (*chunk, error) {
	offset := cmp.Or(x.query.offset, "-1")
	if !wait {
		return r.open(offset, false, false)
	}
	timeout := time.NewTimer(longPollWait)
	defer timeout.Stop()
	whole := x.ctx
	limited, cancel := context.WithTimeout(whole, longPollLimit)
	defer cancel()
	x.ctx = limited
	defer func() { x.ctx = whole }()
	defer r.close()

	opened, err := r.open(offset, true, false)
	if err != nil || !opened.empty() {
		return opened, err
	}
	c, err := r.next(timeout.C)
	return cmp.Or(c, opened), err
}

func missingOffset() error {
	return invalid("a live read needs an offset: add offset=-1 for the start, offset=now for the end, or a value of %s", headerNextOffset)
}

// The protocol fixes how cursors are computed. A cursor changes the URL of each live request, so that
// a cache cannot answer a client with the same empty response for ever.
const (
	cursorEpoch    = 1728432000 // 2024-10-09T00:00:00Z.
	cursorInterval = 20         // In seconds.
	cursorJitter   = 3600 / cursorInterval
)

func currentCursor(now time.Time) uint64 {
	return uint64(max(0, now.Unix()-cursorEpoch) / cursorInterval)
}

// nextCursor returns a cursor above the one that the client sent.
func nextCursor(given uint64, now time.Time) uint64 {
	if current := currentCursor(now); current > given {
		return current
	}
	return given + 1 + rand.Uint64N(cursorJitter)
}
