package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/budget"
)

// call is one request. Its methods are safe for concurrent use.
type call struct {
	principal access.Principal
	namespace string // The only namespace that the connection sees.
	clientID  string
	host      string // The client's address, without the port.
	conn      *conn

	quota api.Call

	mu       sync.Mutex
	memory   budget.Share
	failure  error // The first error that was turned into a code.
	class    api.Class
	throttle time.Duration
	hangUp   error
}

// note records an error that the response reports.
func (c *call) note(err error, f api.Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure == nil || f.Class == api.ClassInternal {
		c.failure, c.class = err, f.Class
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
// does not wait, and reports whether the bytes fit.
func (c *call) reserve(n int64) bool {
	o := &c.conn.server.opts
	c.mu.Lock()
	defer c.mu.Unlock()
	return o.Memory.TryGrow(&c.memory, n, o.MemoryLimit-o.MemoryLimit/8)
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
