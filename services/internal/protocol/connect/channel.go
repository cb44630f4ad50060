package connect

import (
	"context"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/security/access"
)

// channel connects one append session to the link that carries it. It is the session's
// recordapi.AppendSink and recordapi.Backlog.
type channel struct {
	t      *trunk
	number uint64
	began  time.Time
	ctx    context.Context // Ends when the channel is closed.
	cancel context.CancelFunc

	mu      sync.Mutex               // Taken under the session's lock, so the session is never called under it.
	session *recordapi.AppendSession // Nil while the session is being opened.
	stopped error
	closed  bool
}

func newChannel(t *trunk, number uint64) *channel {
	c := &channel{t: t, number: number, began: time.Now()}
	c.ctx, c.cancel = context.WithCancel(access.Separately(t.conn.Context()))
	return c
}

// Go implements recordapi.Backlog. As in any handler, a panic closes the connection.
func (c *channel) Go(f func()) {
	c.t.workers.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				c.t.s.opts.Logger.Error("a handler panicked", "procedure", link.AppendPath, "panic", p, "stack", string(debug.Stack()))
				c.t.conn.Close()
			}
		}()
		f()
	})
}

// Hold implements recordapi.Backlog.
func (c *channel) Hold(ctx context.Context, data []byte) error { return c.t.hold(ctx, data) }

// Release implements recordapi.Backlog.
func (c *channel) Release(data []byte) { c.t.release(data) }

func (c *channel) open(request *varvev1.AppendSessionOpen) {
	if c.t.s.drain.Err() != nil {
		c.stop(api.ErrStopping)
		return
	}
	session, opened, err := c.t.s.openSession(c.ctx, c.t.caller, request, c)
	if err != nil {
		access.Audit(c.ctx, link.AppendPath, err)
		c.stop(err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.session = session
	c.post(link.Answer, opened, new(reply))
}

// take passes a batch to the session. Only the link's reader calls it.
func (c *channel) take(data []byte) error {
	c.mu.Lock()
	session, stopped := c.session, c.stopped
	c.mu.Unlock()
	switch {
	case stopped != nil:
		return stopped
	case session == nil:
		return meta.Invalidf("a batch arrived before the session was open: wait for the first answer")
	}
	return session.Enqueue(c.ctx, data, c)
}

// Answer implements recordapi.AppendSink.
func (c *channel) Answer(r recordapi.AppendResult, err error) {
	memory := c.t.replies.Get().(*reply)
	defer c.t.replies.Put(memory)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.post(link.Answer, memory.set(r, err), memory)
}

// End implements recordapi.AppendSink.
func (c *channel) End(reason error) {
	d, _ := detail(reason)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.post(link.End, d, new(reply))
	c.finish(reason)
}

// post queues a message for sending. The caller holds c.mu.
func (c *channel) post(kind link.Kind, m proto.Message, memory *reply) {
	if c.closed {
		return
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(memory.encoded[:0], m)
	if err != nil {
		_ = c.t.conn.Break(err) // Otherwise the client would take the next answer for this one.
		return
	}
	if len(b) < link.LendFrom {
		memory.encoded = b
	} else {
		memory.encoded = nil
	}
	c.t.conn.Post(c.number, kind, nil, b)
}

// stop refuses further batches, and ends the session once the earlier ones are answered.
func (c *channel) stop(reason error) {
	c.mu.Lock()
	session, first := c.session, c.stopped == nil
	if first {
		c.stopped = reason
	}
	c.mu.Unlock()
	switch {
	case !first:
	case session == nil:
		c.End(reason)
	default:
		session.Stop(reason)
	}
}

// close ends a session whose client wants no more answers.
func (c *channel) close(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finish(reason)
}

// finish closes the channel. The caller holds c.mu.
func (c *channel) finish(reason error) {
	if !c.closed {
		c.closed = true
		c.cancel()
		c.t.forget(c)
		(&watcher{c.t.s}).done(varvev1connect.StreamServiceAppendSessionProcedure, c.began, wire(reason))
	}
}
