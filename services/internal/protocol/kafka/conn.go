package kafka

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	// loginTimeout is how long a new connection may take to send its first request or, where tokens
	// are required, to log in.
	loginTimeout = 30 * time.Second
	// transferTimeout is how long each [transferStep] of a request or a response may take.
	transferTimeout = time.Minute
	// lingerTimeout is how long the client may take to close its side after the last response.
	lingerTimeout = 500 * time.Millisecond
	// maxThrottle bounds the pause after a throttled request. It is below clients' request timeouts.
	maxThrottle = 10 * time.Second
	// windowShare is the fraction of the server's memory that the requests of one connection may
	// hold before it stops reading.
	windowShare = 16
	// maxWindow bounds that amount. More adds no throughput, and every replica would hold it too.
	maxWindow = 4 << 20
)

// conn is one client connection.
type conn struct {
	server   *Server
	socket   net.Conn
	id, host string
	opened   time.Time
	ctx      context.Context // Ends when the connection is closed.
	cancel   context.CancelFunc
	reported sync.Once

	stopped    atomic.Bool  // No further request is started.
	admitted   atomic.Bool  // The session is set, or the client has a valid certificate.
	inFlight   atomic.Int32 // Requests that have arrived and are not answered.
	idleSince  atomic.Int64 // The connection's age at the last response.
	mutedUntil atomic.Int64 // The connection's age at which its throttle time ends.
	window     *semaphore.Weighted

	// The reader owns these fields, except while it waits for a serial handler, which then does.
	in          *bufio.Reader
	loginTimer  *time.Timer
	login       login
	session     context.Context // Ends with ctx or with the credential. It is nil before admission.
	attachments []attachment
}

// exchange is a request on its way from the reader to the responder.
type exchange struct {
	call    *call
	route   *route
	header  header
	arrived time.Time
	weight  int64 // What it holds of the connection's window.

	ctx     context.Context
	respond func() kmsg.Response
	done    chan struct{} // If not nil, it is closed after the response.
}

func newConn(ctx context.Context, s *Server, socket net.Conn, id string) *conn {
	c := &conn{server: s, socket: socket, id: id, opened: time.Now(), window: semaphore.NewWeighted(s.window())}
	c.host, _, _ = net.SplitHostPort(socket.RemoteAddr().String())
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// window returns how many bytes of requests a connection may have in flight.
func (s *Server) window() int64 { return min(s.opts.MemoryLimit/windowShare, maxWindow) }

// idle returns for how long the connection has been without a request.
func (c *conn) idle() time.Duration {
	if c.inFlight.Load() > 0 {
		return 0
	}
	return time.Since(c.opened) - time.Duration(c.idleSince.Load())
}

// abort closes the connection at once and ends its requests. It does not block.
func (c *conn) abort(why error) {
	c.report(why)
	if errors.Is(why, errNotMember) || errors.Is(why, errConnectionLimit) {
		ResetOnClose(c.socket)
	}
	defer c.cancel() // Last, so that a request that it ends cannot be answered.
	socket := c.socket
	if secure, ok := socket.(*tls.Conn); ok {
		socket = secure.NetConn() // Closing the TLS layer would wait for the client.
	}
	_ = socket.Close()
}

// stop ends the reader. The requests that it has started are still answered.
func (c *conn) stop() {
	c.stopped.Store(true)
	_ = c.socket.SetReadDeadline(time.Now()) // It fails only if the socket is closed.
}

// report counts and logs the first reason for which the broker closes the connection. Other errors
// say that the client has gone.
func (c *conn) report(why error) {
	if _, ok := errors.AsType[tls.RecordHeaderError](why); ok {
		why = closef(reasonMalformed, "this port requires TLS: set the client's security.protocol to SASL_SSL")
	}
	if reason, ok := errors.AsType[*closure](why); ok {
		c.reported.Do(func() {
			c.server.metrics.closed.WithLabelValues(reason.reason).Inc()
			if reason != errNotMember {
				c.server.warn("closing a Kafka connection", "client", c.socket.RemoteAddr().String(), "reason", reason.text)
			}
		})
	}
}

// serve runs the connection to its end.
func (c *conn) serve() {
	defer c.server.forget(c)
	defer c.abort(nil)
	defer context.AfterFunc(c.ctx, func() { c.abort(nil) })()
	c.in = bufio.NewReader(c.socket)
	c.loginTimer = time.AfterFunc(loginTimeout, func() { c.abort(errSlowLogin) })
	defer c.loginTimer.Stop()

	queue := make(chan *exchange, recordapi.MaxInFlight)
	var responder sync.WaitGroup
	responder.Go(func() { c.respondAll(queue) })
	undrain := context.AfterFunc(c.server.api.Draining(), c.stop)
	var err error
	for err == nil && !c.stopped.Load() && c.ctx.Err() == nil {
		c.contain(func() { err = c.next(queue) })
	}
	undrain()
	c.report(err)
	close(queue)
	responder.Wait()
	for _, a := range c.attachments {
		c.contain(a.close)
	}
	c.logOut()
	c.linger()
}

// contain runs f. A panic in f closes the connection and nothing else.
func (c *conn) contain(f func()) {
	defer func() {
		if p := recover(); p != nil {
			c.server.log.Error("a Kafka handler panicked", "panic", p, "stack", string(debug.Stack()))
			c.abort(closef(reasonPanic, "a defect in the server made a request fail"))
		}
	}()
	f()
}

// linger waits briefly for the client to close. Closing a socket that has unread data resets the
// connection, which can destroy the last response.
func (c *conn) linger() {
	half, ok := c.socket.(interface{ CloseWrite() error })
	if !ok || c.ctx.Err() != nil {
		return
	}
	defer time.AfterFunc(lingerTimeout, c.cancel).Stop()
	if half.CloseWrite() == nil && c.socket.SetReadDeadline(time.Time{}) == nil {
		_, _ = io.Copy(io.Discard, c.socket)
	}
}

// next reads one request and starts it.
func (c *conn) next(queue chan<- *exchange) error {
	x, queued := &exchange{call: &call{conn: c, host: c.host, quota: api.Call{Connection: c.id}}}, false
	defer func() {
		if !queued {
			c.release(x)
		}
	}()
	request, err := c.read(x)
	if err == nil {
		err = c.authorize(x)
	}
	if err == nil {
		err = c.awaitThrottle()
	}
	if err != nil {
		return err
	}
	if x.route.submit != nil {
		x.respond = x.route.submit(c.server, x.ctx, x.call, request)
		queued = true
		queue <- x
		return nil
	}
	ctx, cancel := context.WithCancel(x.ctx)
	defer cancel()
	x.done = make(chan struct{})
	x.respond = func() kmsg.Response { return x.route.run(c.server, ctx, x.call, request) }
	// These requests wait for long, and are pointless once the client has gone. Others take effect
	// even if the client does not wait for the response.
	key := x.route.key
	waits := key == kmsg.Fetch || key == kmsg.JoinGroup || key == kmsg.SyncGroup
	if key == kmsg.Fetch || waits && x.call.memory.Held() > firstBuffer {
		c.server.memory.Arriving(&x.call.memory, cancel) // It is answered early if others need its memory.
	}
	queued = true
	queue <- x
	if waits {
		if _, err = c.in.Peek(1); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			cancel()
		}
	}
	<-x.done
	return err
}

// awaitThrottle holds back the request of a client that did not wait for its throttle time.
func (c *conn) awaitThrottle() error {
	wait := time.Duration(c.mutedUntil.Load()) - time.Since(c.opened)
	if wait <= 0 {
		return nil
	}
	select {
	case <-time.After(wait):
		return nil
	case <-c.ctx.Done():
		return c.ctx.Err()
	case <-c.server.api.Draining().Done():
		return api.ErrStopping
	}
}

// respondAll answers the requests in order.
func (c *conn) respondAll(queue <-chan *exchange) {
	silent := false // A request has asked to close the connection.
	for x := range queue {
		c.contain(func() {
			if x.done != nil && (silent || c.ctx.Err() != nil) {
				return
			}
			response := x.respond()
			x.respond = nil // It refers to the request, and the reader may keep x until the next one.
			throttle, hangUp := c.conclude(x)
			if response != nil && !silent {
				c.write(x, response, throttle)
			}
			if hangUp != nil {
				silent = true
				c.report(hangUp)
				c.stop()
			}
		})
		c.release(x)
		if x.done != nil {
			close(x.done)
		}
	}
}

// conclude writes the audit line and the metrics of a request whose handler has finished. It returns
// the throttle time, and the reason to close the connection if there is one.
func (c *conn) conclude(x *exchange) (throttle time.Duration, hangUp error) {
	name, m := x.route.key.Name(), &c.server.metrics
	x.call.mu.Lock()
	failure, code := x.call.failure, x.call.failureCode
	throttle, hangUp = min(x.call.throttle, maxThrottle), x.call.hangUp
	x.call.mu.Unlock()
	access.AuditRest(x.ctx, "kafka."+name, failure)
	x.call.quota.End()
	m.requests.WithLabelValues(name).Observe(time.Since(x.arrived).Seconds())
	if failure != nil {
		m.failures.WithLabelValues(name, strconv.Itoa(int(code))).Inc()
		if api.Classify(failure).Class == api.ClassInternal && c.server.warning.Allow() {
			c.server.log.Error("a Kafka request failed", "api", name, "error", failure)
		}
	}
	if throttle > 0 {
		c.mutedUntil.Store(max(c.mutedUntil.Load(), int64(time.Since(c.opened)+throttle)))
	}
	if _, ok := errors.AsType[*closure](hangUp); !ok && hangUp != nil {
		hangUp = closef(reasonRefused, "%s failed: %s", name, api.Classify(hangUp).Message)
	}
	return throttle, hangUp
}

// release gives back all that a request holds.
func (c *conn) release(x *exchange) {
	x.call.quota.End()
	x.call.mu.Lock()
	c.server.memory.Release(&x.call.memory)
	x.call.released = true
	x.call.mu.Unlock()
	x.call.frame.Release()
	for i := range x.call.fetched.Shards {
		c.server.opts.Buffers.Put(x.call.fetched.Shards[i].Batches)
	}
	x.call.fetched.Release()
	x.call.fetched, x.call.lent = recordapi.FetchResult{}, nil
	c.window.Release(x.weight)
	if !x.arrived.IsZero() {
		c.idleSince.Store(int64(time.Since(c.opened)))
		c.inFlight.Add(-1)
	}
}
