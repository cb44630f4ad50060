package http

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

// firstRead is the most memory that a body gets before any of it has arrived.
const firstRead = 8 << 10

// readBody returns the request's body. Its memory is charged to the server's pool as it arrives,
// until the request ends.
func (x *exchange) readBody() ([]byte, error) {
	r, pool := x.r, x.server.opts.Memory
	if encoding := first(r.Header, "Content-Encoding"); encoding != "" && encoding != "identity" {
		return nil, refuse(http.StatusUnsupportedMediaType, "Content-Encoding %.40q is not supported: send the body without compression", encoding)
	}
	if r.ContentLength == 0 {
		return nil, nil
	}
	if r.ContentLength > maxBody {
		return nil, x.refuseLargeBody(r.Header.Get("Expect") == "")
	}
	limit := maxBody + 1 // With one byte to spare, a read sees the end of the body or too much.
	if r.ContentLength > 0 {
		limit = int(r.ContentLength) + 1
	}
	var body []byte
	deadline := &x.upload
	deadline.w = x.w
	for len(body) <= maxBody {
		if len(body) == cap(body) {
			size := min(max(2*len(body), firstRead), limit)
			if err := x.reserve(size - len(body)); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, size), body...)
		}
		n, err := r.Body.Read(body[len(body):cap(body)])
		if body = body[:len(body)+n]; err != nil && len(body) <= maxBody {
			if cut := pool.Arrived(&x.memory); cut != nil {
				return nil, cut
			}
			return body, bodyError(err)
		}
		deadline.advance(n)
		pool.Arriving(&x.memory, deadline.cut)
	}
	pool.Release(&x.memory)
	return nil, x.refuseLargeBody(true)
}

// reserve charges memory to the request.
func (x *exchange) reserve(bytes int) error {
	return x.server.opts.Memory.Grow(&x.memory, int64(bytes), x.server.opts.MemoryLimit)
}

// bodyDeadline moves the read deadline of a request while its body keeps arriving.
type bodyDeadline struct {
	w      http.ResponseWriter
	inStep int // The bytes since the deadline was last moved.
	wasCut atomic.Bool
}

func (d *bodyDeadline) advance(bytes int) {
	d.inStep += bytes
	if d.inStep < writeStep {
		return
	}
	d.inStep = 0
	_ = http.NewResponseController(d.w).SetReadDeadline(time.Now().Add(uploadLimit))
	if d.wasCut.Load() { // The new deadline must not undo that.
		d.cut()
	}
}

// cut makes a read that waits for the client fail.
func (d *bodyDeadline) cut() {
	d.wasCut.Store(true)
	_ = http.NewResponseController(d.w).SetReadDeadline(time.Unix(1, 0))
}

func bodyError(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return refuse(http.StatusRequestTimeout, "the body did not arrive within %v: nothing was stored", uploadLimit)
	}
	return invalid("the body is incomplete, and nothing was stored: %v", err)
}

// refuseLargeBody returns the error for a body above the limit. A client that is sending the body
// may look for the response only when it has finished.
func (x *exchange) refuseLargeBody(sending bool) error {
	if sending && x.r.ContentLength <= maxDiscarded {
		_, _ = io.CopyN(io.Discard, x.r.Body, maxDiscarded) // The response is the same either way.
	}
	return refuse(http.StatusRequestEntityTooLarge, "the body has more than %d bytes: split it into several appends", maxBody)
}
