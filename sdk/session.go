package sdk

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// session is one open AppendSession, over a link (trunk.go) or as a Connect call. One
// goroutine sends; another hands answers over.
type session struct {
	conn    *link.Conn // nil for a call
	channel uint64
	lane    atomic.Pointer[lane] // that uses it; nil before, and once a link's session has ended
	proven  bool                 // a batch was stored through it; the lane's
	stream  *connect.BidiStreamForClientSimple[varvev1.AppendSessionRequest, varvev1.AppendSessionResponse]
	batches chan []byte // Set in place of conn and stream behind a proxy; see polling.go.

	cancel  func() // makes the answers end
	window  int64  // bytes in flight at which no further batch is sent; 0: any
	opened  *varvev1.AppendSessionOpened
	answers chan *varvev1.AppendSessionResponse // closed when the session ended
	err     error                               // why it ended; valid once answers is closed
}

// dial opens a session at a route's next server, by the deadline unless that is zero. The
// session lives until ctx ends or close is called.
func (p *Producer) dial(ctx context.Context, route *route, deadline time.Time, shard uint32, incarnation uint64) (*session, *Error) {
	ctx, fail := context.WithCancelCause(ctx)
	cancel := func() { fail(nil) }
	if limit := time.Now().Add(p.client.options.ConnectTimeout); deadline.IsZero() || limit.Before(deadline) {
		deadline = limit
	}
	opening, opened := context.WithDeadline(ctx, deadline)
	defer opened()
	timeout := time.AfterFunc(time.Until(deadline), cancel)
	defer timeout.Stop()
	e := route.server(opening)
	stop := e.watch(route.patience(opening), fail)
	defer stop()
	s := &session{cancel: cancel, answers: make(chan *varvev1.AppendSessionResponse, maxInFlight+1)}
	open := &varvev1.AppendSessionOpen{Stream: fullName(p.stream), Incarnation: optional(incarnation), Shard: shard, FenceToken: p.o.FenceToken, Ack: p.o.Ack, MaxShards: maxShards}
	if t := p.o.DeliveryTimeout; t > 0 { // A throttled producer hears the reason before it gives up.
		open.MaxWait = durationpb.New(t - t/4)
	}
	err := errNoLink
	if p.o.Ack != AckArchive { // whose answers take too long for a link's window
		err = e.trunk.open(ctx, s, open)
	}
	if errors.Is(err, errNoLink) && e.behindProxy(ctx) {
		err = s.poll(ctx, e, open)
	} else if errors.Is(err, errNoLink) {
		err = s.call(ctx, e, open)
	}
	if err != nil {
		cancel()
		return nil, p.undialed(ctx, err)
	}
	err = s.handshake(p.op())
	if stop(); err == nil && (!timeout.Stop() || ctx.Err() != nil) {
		err = context.DeadlineExceeded
	}
	if err != nil {
		s.close()
		return nil, p.undialed(ctx, err)
	}
	return s, nil
}

var errNotOpened = errors.New("the server did not open the session in time")

// undialed makes an error of what kept a session from opening.
func (p *Producer) undialed(ctx context.Context, err error) *Error {
	e := errorOf(p.op(), err)
	switch {
	case e.Detail != nil:
	case errors.Is(context.Cause(ctx), errSilent):
		e = &Error{Op: p.op(), Retryable: true, Err: errSilent}
	case errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded):
		e = &Error{Op: p.op(), Retryable: true, Err: errNotOpened}
	}
	e.Applied = AppliedNo // no record was sent
	return e
}

// call begins the session as a Connect call.
func (s *session) call(ctx context.Context, e *endpoint, open *varvev1.AppendSessionOpen) error {
	stream, err := e.appends.AppendSession(ctx)
	if err != nil {
		return err
	}
	// The HTTP/2 transport does not look at the context while it waits for more of the
	// request, so closing that is part of cancelling.
	closed := make(chan struct{})
	context.AfterFunc(ctx, func() {
		defer close(closed)
		_ = stream.CloseRequest()
	})
	hangUp := func() {
		s.cancel()
		<-closed
		_ = stream.CloseResponse()
	}
	// A failed Send says only that the stream is over; Receive says why.
	if err := stream.Send(&varvev1.AppendSessionRequest{Open: open}); err != nil && !errors.Is(err, io.EOF) {
		hangUp()
		return err
	}
	s.stream = stream
	go func() {
		defer close(s.answers)
		defer hangUp()
		for s.err == nil {
			var m *varvev1.AppendSessionResponse
			if m, s.err = stream.Receive(); s.err == nil {
				s.err = s.deliver(m)
			}
		}
	}()
	return nil
}

// send sends a batch, whose bytes are lent until it is told. After an error the answers end,
// too. On a link it neither waits nor fails.
func (s *session) send(c *chunk) error {
	if s.batches != nil {
		s.batches <- bytes.Clone(c.data)
		return nil
	}
	if s.conn == nil {
		return s.stream.Send(&varvev1.AppendSessionRequest{Batch: c.data})
	}
	c.lent.Add(1)
	s.conn.Post(s.channel, link.Batch, c, c.data)
	return nil
}

// handshake takes the first answer.
func (s *session) handshake(op string) error {
	first, ok := <-s.answers
	switch s.opened = first.GetOpened(); {
	case !ok:
		return s.end(op)
	case first.GetError() != nil:
		return ofDetail(op, first.GetError(), nil)
	case s.opened == nil:
		return errors.New("protocol error: the server's first response did not open the session")
	}
	return nil
}

// deliver never blocks: there is room for more answers than there can be batches in flight.
func (s *session) deliver(m *varvev1.AppendSessionResponse) error {
	select {
	case s.answers <- m:
		return nil
	default:
		return errors.New("protocol error: the server sent more responses than requests")
	}
}

// end says why the session ended. Call it once answers is closed.
func (s *session) end(op string) *Error {
	if errors.Is(s.err, io.EOF) {
		return &Error{Op: op, Retryable: true, Err: errors.New("the server ended the session")}
	}
	e := errorOf(op, s.err)
	e.Op = op
	return e
}

// close ends the session and waits for its answers to end.
func (s *session) close() {
	s.cancel()
	for range s.answers {
	}
}
