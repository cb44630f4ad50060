package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/link"
)

// ErrDeclined says that a call has not run and will not run, so the caller may make it in another way.
var ErrDeclined = errors.New("the link did not take the call")

var errAborted = errors.New("the broker gave up sending its reply")

// CallLink is the caller's end of a link for calls. It is safe for concurrent use.
type CallLink struct {
	buffers bufferPool
	reused  sync.Pool // Of *pendingCall.

	mu      sync.Mutex
	conn    *link.Conn // It is set once, when the link has opened.
	closing bool       // The link takes no more calls.
	last    uint64     // The number of the newest call.
	pending map[uint64]*pendingCall
}

// pendingCall is a call that waits for its reply. Only the link's reader changes it, until it signals done.
type pendingCall struct {
	done  chan struct{} // It holds one signal.
	reply *buffer
	err   error
}

// Reply is the result of a call. Its owner calls [Reply.Release].
type Reply struct{ buffer *buffer }

// Status returns the status that was given to [Replier.Send].
func (r Reply) Status() uint8 { return r.buffer.bytes[0] }

// Message returns the encoded message, which is valid until [Reply.Release].
func (r Reply) Message() []byte { return r.buffer.bytes[1:] }

// Release gives up the memory of the reply.
func (r Reply) Release() { r.buffer.Returned() }

// Call sends a request and waits for its reply. It sets the header's timeout from ctx, and cancels the call on
// the other broker if ctx ends. After any error except [ErrDeclined], the call may have run.
func (l *CallLink) Call(ctx context.Context, h CallHeader, request proto.Message) (Reply, error) {
	if err := ctx.Err(); err != nil {
		return Reply{}, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		h.Timeout = max(time.Until(deadline), 1)
	}
	call, ok := l.reused.Get().(*pendingCall)
	if !ok {
		call = &pendingCall{done: make(chan struct{}, 1)}
	}
	number, sent := l.send(&h, request, call)
	if !sent {
		l.reused.Put(call)
		return Reply{}, ErrDeclined
	}
	select {
	case <-call.done:
	case <-ctx.Done():
		// The reader may still use the pending call, so that is not reused.
		l.conn.Post(number, cancelFrame, nil)
		l.remove(number)
		return Reply{}, ctx.Err()
	}
	reply, err := Reply{call.reply}, call.err
	*call = pendingCall{done: call.done}
	l.reused.Put(call)
	return reply, err
}

// send registers a call and queues its request. It reports false if the link does not take it.
func (l *CallLink) send(h *CallHeader, request proto.Message, call *pendingCall) (number uint64, sent bool) {
	if proto.Size(request) > maxRequestFrame {
		return 0, false
	}
	b := l.buffers.get()
	var err error
	b.bytes, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(h.append(b.bytes), request)
	if err == nil && len(b.bytes) <= maxRequestFrame {
		number, sent = l.add(call)
	}
	if !sent {
		b.Returned()
		return 0, false
	}
	l.conn.Post(number, requestFrame, b, b.bytes)
	return number, true
}

// add numbers a call, unless the link cannot send it soon.
func (l *CallLink) add(call *pendingCall) (number uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil || l.closing {
		return 0, false
	}
	if l.conn.Context().Err() != nil || l.conn.Queued() > maxQueuedBytes {
		return 0, false
	}
	l.last++
	l.pending[l.last] = call
	return l.last, true
}

// remove forgets a call, and ends a closing link after its last one.
func (l *CallLink) remove(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pending, number)
	l.endIfUnused()
}

// endIfUnused ends a closing link that has no calls. The caller holds l.mu.
func (l *CallLink) endIfUnused() {
	if l.closing && len(l.pending) == 0 {
		_ = l.conn.Break(net.ErrClosed) // It returns only the reason.
	}
}

// run carries calls over a connection until that breaks or is no longer needed, or until ctx ends.
func (l *CallLink) run(ctx context.Context, conn *link.Conn) {
	l.mu.Lock()
	l.conn, l.pending = conn, map[uint64]*pendingCall{}
	l.mu.Unlock()
	var watcher sync.WaitGroup
	watcher.Go(func() { l.closeWhenIdle(ctx) })
	defer watcher.Wait()

	var err error
	for err == nil {
		err = l.receive()
	}
	conn.Close()

	l.mu.Lock()
	defer l.mu.Unlock()
	l.closing = true
	for number, call := range l.pending {
		call.err = err
		call.done <- struct{}{}
		delete(l.pending, number)
	}
}

// closeWhenIdle ends the link when it has had no call for idleTimeout, or when ctx ends.
func (l *CallLink) closeWhenIdle(ctx context.Context) {
	ticker := time.NewTicker(idleTimeout)
	defer ticker.Stop()
	for seen := uint64(0); ; {
		select {
		case <-ticker.C:
		case <-l.conn.Context().Done():
			return
		case <-ctx.Done():
			l.conn.Close()
			return
		}
		l.mu.Lock()
		if l.last == seen && len(l.pending) == 0 {
			l.closing = true
			l.endIfUnused()
		}
		seen = l.last
		l.mu.Unlock()
	}
}

// receive acts on one frame. It never waits for a caller. An error ends the link.
func (l *CallLink) receive() error {
	h, err := l.conn.NextUpTo(maxReplyFrame)
	if err != nil {
		return err
	}
	l.mu.Lock()
	call := l.pending[h.Channel]
	if h.Kind == closingFrame {
		l.closing = true
		l.endIfUnused()
	}
	l.mu.Unlock()
	if call == nil {
		return nil
	}
	switch h.Kind {
	case partFrame:
		return l.readPart(call, h.Length)
	case replyFrame:
		if err := l.readPart(call, h.Length); err != nil {
			return err
		}
	case declineFrame:
		call.err = ErrDeclined
	case abortFrame:
		call.err = errAborted
	default:
		return fmt.Errorf("unexpected frame of kind %d on a link for calls", h.Kind)
	}
	l.remove(h.Channel)
	call.done <- struct{}{}
	return nil
}

// readPart appends the payload of the current frame to a call's reply.
func (l *CallLink) readPart(call *pendingCall, length int) error {
	if length == 0 {
		return errors.New("a part of a reply from another broker is empty")
	}
	if call.reply == nil {
		call.reply = l.buffers.get()
	}
	start := len(call.reply.bytes)
	call.reply.bytes = slices.Grow(call.reply.bytes, length)[:start+length]
	_, err := io.ReadFull(l.conn, call.reply.bytes[start:])
	return err
}
