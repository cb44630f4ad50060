package edge

import (
	"context"
	"errors"
	"io"
	"sync"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/broker"
)

type appendStream = connect.BidiStream[varvev1.AppendSessionRequest, varvev1.AppendSessionResponse]

// turn is a slot, and where its answer is waited for.
type turn struct {
	*slot
	ready chan struct{} // has room for one
}

// AppendSession takes batches in order and answers each in order. One goroutine
// (this one) receives, another sends. A slot is taken before a request is read and
// given back when its answer has left, so that no more than MaxInFlight wait.
//
//	free slot -> receive -> check -> queued -> broker.Append -> (answer fills the slot)
//	   ^                               |
//	   |                               +--> send: waits for the oldest slot, sends it --+
//	   +--------------------------------------------------------------------------------+
func (s *streams) AppendSession(ctx context.Context, stream *appendStream) error {
	first, err := stream.Receive()
	if errors.Is(err, io.EOF) {
		return meta.Invalidf("the session ended before it was opened")
	}
	if err != nil {
		return err
	}
	if first.GetOpen() == nil || len(first.GetBatch()) > 0 || first.ExpectedOffset != nil {
		return meta.Invalidf("a session's first request holds only \"open\"")
	}
	writer, opened, err := s.openWriter(ctx, stream.RequestHeader(), first.GetOpen())
	if err == nil {
		err = stream.Send(opened)
	}
	if err != nil {
		return err
	}
	callOf(ctx).body.aside.begun()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := &session{writer, make(chan turn, MaxInFlight), make(chan turn, MaxInFlight)}
	for range MaxInFlight {
		t := turn{new(slot), make(chan struct{}, 1)}
		t.fill = func(r broker.Result, err error) {
			t.result, t.err = r, err
			t.ready <- struct{}{}
		}
		w.free <- t
	}
	var sender sync.WaitGroup
	sender.Go(func() {
		if err := w.send(ctx, stream); err != nil {
			cancel(err)
			callOf(ctx).endReads() // the receiver may be waiting for the client
		}
	})
	err = w.receive(ctx, stream)
	close(w.slots)
	sender.Wait()
	callOf(ctx).replies.held = false // the end leaves while its time is measured
	if cause := context.Cause(ctx); cause != nil {
		err = cause // what ended the sender says more than what the receiver saw of it
	}
	if err != nil {
		return &unanswered{err}
	}
	return nil
}

// session is an appending session that is a Connect call.
type session struct {
	*writer
	slots chan turn // of requests without an answer, in order
	free  chan turn
}

// receive hands on one batch after the other until the client has sent all it has.
func (w *session) receive(ctx context.Context, stream *appendStream) error {
	for {
		var sl turn
		select {
		case sl = <-w.free:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-w.s.drain.Done():
			return errStopping
		}
		r, err := stream.Receive()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if b := callOf(ctx).body.aside.take(); r.Batch == nil {
			r.Batch = b
		}
		if r.GetOpen() != nil {
			return meta.Invalidf("the session is open already: \"open\" stands in the first request only")
		}
		w.slots <- sl // never full: it has room for all there are
		w.hand(ctx, r.GetBatch(), offset(r.ExpectedOffset), sl.slot, true)
	}
}

// send answers the slots in order. What is still unanswered when the client is
// gone has an unknown outcome, as the contract says. Answers that are ready together, as
// one sync makes them, leave together.
func (w *session) send(ctx context.Context, stream *appendStream) error {
	out, memory := callOf(ctx).replies, new(reply)
	out.held = true
	for {
		sl, ok := next(w.slots, out)
		if !ok {
			return nil
		}
		select {
		case <-sl.ready:
		default:
			out.release()
			select {
			case <-sl.ready:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if err := stream.Send(w.answer(sl.slot, memory)); err != nil {
			return err
		}
		w.free <- sl
	}
}

// next waits for a slot, and lets the answers so far leave if it must.
func next(slots <-chan turn, out *replies) (turn, bool) {
	select {
	case sl, ok := <-slots:
		return sl, ok
	default:
		out.release()
		sl, ok := <-slots
		return sl, ok
	}
}
