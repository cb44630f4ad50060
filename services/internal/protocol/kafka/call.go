package kafka

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// call is one request. Its methods, except grow, are safe for concurrent use.
type call struct {
	caller    api.Caller
	namespace string // The only namespace that the connection sees.
	clientID  string
	host      string // The client's address, without the port.
	conn      *conn

	// frame, unless nil, is the buffer of a Produce request, which is reused after the response.
	frame     *batch.Shared
	frameSize int
	// fetched has the batches of a Fetch response, whose buffers are also reused.
	fetched recordapi.FetchResult
	lent    lentBatches

	quota  api.Call
	topics topicIndex

	mu          sync.Mutex
	memory      budget.Share
	released    bool  // The request is over, and must take no more memory.
	failure     error // The first error that was turned into a code.
	failureCode int16
	throttle    time.Duration
	hangUp      error
}

// note records an error that the response reports.
func (c *call) note(err error, f api.Failure, code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure == nil || f.Class == api.ClassInternal {
		c.failure, c.failureCode = err, code
	}
	c.throttle = max(c.throttle, f.RetryAfter)
}

// slowDown asks the client to wait for d before its next request.
func (c *call) slowDown(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.throttle = max(c.throttle, d)
}

// closeAfter closes the connection after this request's response, if it has one.
func (c *call) closeAfter(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hangUp = reason
}

// reserve takes n bytes from the server's memory for requests, until the response is written. It
// does not wait, and reports whether the bytes fit. If not, it frees the memory of stalled clients.
func (c *call) reserve(n int64) bool {
	s := c.conn.server
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.released && s.memory.GrowOrReclaim(&c.memory, n, s.opts.MemoryLimit-s.opts.MemoryLimit/8)
}

// reserveSpare is reserve for memory that the request can do without. It takes none from other clients.
func (c *call) reserveSpare(n int64) bool {
	s := c.conn.server
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.released && s.memory.TryGrow(&c.memory, n, s.opts.MemoryLimit/2)
}

// grow is reserve that waits briefly for memory. Its error closes the connection. It must not run
// concurrently with itself or with reserve.
func (c *call) grow(n int64) error {
	s := c.conn.server
	if err := s.memory.Grow(&c.memory, n, s.opts.MemoryLimit); err != nil {
		return closef(reasonMemory, "%v", err)
	}
	return nil
}

// sending notes that the request holds only n bytes, its frame and its encoded response. If other
// requests need the memory while the client is slow to read, cut is called.
func (c *call) sending(n int64, cut func()) {
	pool := &c.conn.server.memory
	c.mu.Lock()
	defer c.mu.Unlock()
	c.released = true
	pool.Release(&c.memory)
	pool.TryGrow(&c.memory, n, math.MaxInt64)
	pool.Arriving(&c.memory, cut)
}

// attachment is state that handlers keep for as long as a connection lasts.
type attachment interface {
	// close is called once, after the connection's last response.
	close()
}

// attached returns the connection's value of type T, which create makes at the first use. The
// context that create receives ends with the connection. Only a handler itself may call attached,
// not its goroutines or the function that a pipelined handler returns.
func attached[T attachment](c *call, create func(ctx context.Context) T) T {
	for _, a := range c.conn.attachments {
		if value, ok := a.(T); ok {
			return value
		}
	}
	value := create(c.conn.session)
	c.conn.attachments = append(c.conn.attachments, value)
	return value
}
