package peer

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/link"
)

// maxIdleWorkers is how many goroutines of a link wait for another call. A new goroutine would have to grow its
// stack several times during each call.
const maxIdleWorkers = 256

// IncomingCall is a call that a broker has accepted.
type IncomingCall interface {
	// Run runs the call beside all others, and calls [Replier.Send] once. The context ends when the caller
	// cancels the call or the link breaks.
	Run(ctx context.Context, r Replier)
}

// AcceptCall decodes a request, or returns nil to decline it. It must not block or keep the bytes.
type AcceptCall func(h CallHeader, request []byte) IncomingCall

// callServer is the end of a link that runs the calls.
type callServer struct {
	conn    *link.Conn
	accept  AcceptCall
	buffers bufferPool
	turn    chan struct{} // It holds a value while a part of a large reply is being written.

	workers sync.WaitGroup
	work    chan acceptedCall // It has no buffer, so a call never waits for a busy worker.
	idle    atomic.Int32

	mu      sync.Mutex
	running map[uint64]context.CancelFunc
}

type acceptedCall struct {
	IncomingCall
	number uint64
	ctx    context.Context
	cancel context.CancelFunc
}

// ServeCalls runs the calls that arrive on a link. When stopping ends, it asks the caller to close the link after
// the calls in progress. It returns the reason why the link ended, once all calls have returned.
func ServeCalls(stopping context.Context, conn *link.Conn, accept AcceptCall) error {
	s := &callServer{
		conn: conn, accept: accept, turn: make(chan struct{}, 1),
		work: make(chan acceptedCall), running: map[uint64]context.CancelFunc{},
	}
	defer s.workers.Wait()
	defer close(s.work)
	defer conn.Close()
	defer context.AfterFunc(stopping, func() { conn.Post(0, closingFrame, nil) })()
	for {
		if err := s.receive(); err != nil {
			return err
		}
	}
}

// receive acts on one frame. It never waits for a call. An error ends the link.
func (s *callServer) receive() error {
	if s.conn.Queued() > maxQueuedBytes { // A caller that takes no replies must not fill the memory with them.
		if err := s.conn.Flush(); err != nil {
			return err
		}
	}
	h, err := s.conn.NextUpTo(maxRequestFrame)
	if err != nil {
		return err
	}
	switch h.Kind {
	case requestFrame:
		return s.begin(h.Channel)
	case cancelFrame:
		s.mu.Lock()
		cancel := s.running[h.Channel]
		s.mu.Unlock()
		if cancel != nil {
			cancel()
		}
		return nil
	}
	return fmt.Errorf("unexpected frame of kind %d on a link for calls", h.Kind)
}

// begin passes the call of the current frame to a worker.
func (s *callServer) begin(number uint64) error {
	payload, err := s.conn.Payload()
	if err != nil {
		return err
	}
	header, request, err := parseCall(payload)
	if err != nil {
		return err
	}
	call := acceptedCall{IncomingCall: s.accept(header, request), number: number}
	if call.IncomingCall == nil {
		s.conn.Post(number, declineFrame, nil)
		return nil
	}
	call.ctx, call.cancel = context.WithCancel(s.conn.Context())
	s.mu.Lock()
	s.running[number] = call.cancel
	s.mu.Unlock()
	select {
	case s.work <- call:
	default:
		s.startWorker(call)
	}
	return nil
}

// startWorker starts a goroutine that runs a call, and then waits for more unless enough others do.
func (s *callServer) startWorker(first acceptedCall) {
	s.workers.Go(func() {
		for call, more := first, true; more; {
			s.run(call)
			more = s.idle.Add(1) <= maxIdleWorkers
			if more {
				call, more = <-s.work
			}
			s.idle.Add(-1)
		}
	})
}

func (s *callServer) run(call acceptedCall) {
	call.Run(call.ctx, Replier{s, call})
	call.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, call.number)
}

// Replier sends the reply to one call.
type Replier struct {
	server *callServer
	call   acceptedCall
}

// Abort makes a [Replier.Send] in progress give up before its next part. It does not block.
func (r Replier) Abort() { r.call.cancel() }

// Send sends the reply. A small one is queued, and shares a write with others. A large one is written before Send
// returns, in parts, and advanced is called after each.
func (r Replier) Send(status uint8, m proto.Message, advanced func()) {
	conn, number := r.server.conn, r.call.number
	b := r.server.buffers.get()
	defer b.Returned()
	var err error
	b.bytes, err = proto.MarshalOptions{}.MarshalAppend(append(b.bytes, status), m)
	if err != nil {
		conn.Post(number, abortFrame, nil)
		return
	}
	if len(b.bytes) < link.LendFrom { // The link copies it.
		conn.Post(number, replyFrame, nil, b.bytes)
		return
	}
	for rest := b.bytes; len(rest) > 0; {
		kind, size := partFrame, maxReplyFrame
		if len(rest) <= maxReplyFrame {
			kind, size = replyFrame, len(rest)
		}
		if err := r.writePart(kind, rest[:size]); err != nil {
			conn.Post(number, abortFrame, nil)
			return
		}
		rest = rest[size:]
		advanced()
	}
}

// writePart writes a part of a large reply. Such replies take turns, so that a small one waits for one part at most.
func (r Replier) writePart(kind link.Kind, part []byte) error {
	select {
	case r.server.turn <- struct{}{}:
	case <-r.call.ctx.Done():
		return r.call.ctx.Err()
	}
	defer func() { <-r.server.turn }()
	r.server.conn.Add(r.call.number, kind, nil, part)
	return r.server.conn.Flush()
}
