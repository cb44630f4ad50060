package connect

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

type appendStream = connect.BidiStream[varvev1.AppendSessionRequest, varvev1.AppendSessionResponse]

// AppendSession runs an append session over a Connect call. This goroutine receives and another
// one sends. A request is read only while fewer than recordapi.MaxInFlight answers are unsent, so a
// client that sends more is slowed down, not refused.
func (s *streamService) AppendSession(ctx context.Context, stream *appendStream) error {
	first, err := stream.Receive()
	if errors.Is(err, io.EOF) {
		return meta.Invalidf("the session ended before it was opened")
	}
	if err != nil {
		return err
	}
	if first.GetOpen() == nil || len(first.GetBatch()) > 0 || first.ExpectedOffset != nil {
		return meta.Invalidf("the first request of a session must hold only \"open\"")
	}
	c := &sessionCall{stream: stream, answers: make(chan answer, recordapi.MaxInFlight), unsent: make(chan struct{}, recordapi.MaxInFlight)}
	session, opened, err := s.openSession(ctx, callerOf(ctx), first.GetOpen(), c)
	if leader := s.leaderIn(ctx, err, peer.RelayAppend); leader != nil && !followsRedirects(ctx) {
		return relayAppend(ctx, leader, stream, first)
	}
	if err == nil {
		err = stream.Send(opened)
	}
	if err != nil {
		return err
	}
	callOf(ctx).body.aside.begun()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var sender sync.WaitGroup
	sender.Go(func() {
		if err := c.send(ctx); err != nil {
			cancel(err)
			callOf(ctx).endReads() // The receiver may be waiting for the client.
		}
	})
	err = c.receive(ctx, session, s.drain.Done())
	session.Stop(nil)
	sender.Wait()
	callOf(ctx).replies.held = false // The end of the call must be flushed within the write timeout.
	if cause := context.Cause(ctx); cause != nil {
		err = cause // The receiver saw only the effect of what ended the sender.
	}
	if err != nil {
		return api.OutcomeUnknown(err) // This applies to the batches that were not answered.
	}
	return nil
}

// openSession opens an append session and returns its first message.
func (s *Server) openSession(ctx context.Context, by api.Caller, r *varvev1.AppendSessionOpen, sink recordapi.AppendSink) (*recordapi.AppendSession, *varvev1.AppendSessionResponse, error) {
	session, err := s.api.Records.OpenAppendSession(ctx, by, recordapi.AppendSessionRequest{
		ShardRef: shardRefIn(r, r.Incarnation), Ack: recordapi.Ack(r.GetAck()), FenceToken: r.FenceToken, MaxWait: r.GetMaxWait().AsDuration(), Pool: &s.batches,
		MaxShards: cmp.Or(r.GetMaxShards(), meta.MaxShards),
	}, sink)
	if err != nil {
		return nil, nil, err
	}
	incarnation, lineage, shards := session.Binding()
	return session, &varvev1.AppendSessionResponse{Shards: shards, Answer: &varvev1.AppendSessionResponse_Opened{Opened: &varvev1.AppendSessionOpened{
		Incarnation: uint64(incarnation), Lineage: uint64(lineage), Shards: shards, MaxInFlight: session.InFlight(),
	}}}, nil
}

// sessionCall connects an append session to a Connect call.
type sessionCall struct {
	stream  *appendStream
	answers chan answer   // Never full, because unsent has the same capacity.
	unsent  chan struct{} // Holds one element for each batch whose answer has not been sent.
}

type answer struct {
	result recordapi.AppendResult
	err    error
}

// Answer implements recordapi.AppendSink.
func (c *sessionCall) Answer(r recordapi.AppendResult, err error) { c.answers <- answer{r, err} }

// End implements recordapi.AppendSink.
func (c *sessionCall) End(error) { close(c.answers) }

// receive submits batches until the client closes its side of the call.
func (c *sessionCall) receive(ctx context.Context, session *recordapi.AppendSession, draining <-chan struct{}) error {
	for {
		select {
		case c.unsent <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-draining:
			return api.ErrStopping
		}
		r, err := c.stream.Receive()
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
			return meta.Invalidf("the session is already open: set \"open\" in the first request only")
		}
		if err := session.Submit(ctx, r.GetBatch(), (*meta.Offset)(r.ExpectedOffset)); err != nil {
			return err
		}
	}
}

// send sends answers until the session ends. It flushes only when no answer is ready, so the
// answers that one sync completes share a write.
func (c *sessionCall) send(ctx context.Context) error {
	out, memory := callOf(ctx).replies, new(reply)
	out.held = true
	for {
		var next answer
		var ok bool
		select {
		case next, ok = <-c.answers:
		default:
			out.release()
			select {
			case next, ok = <-c.answers:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if !ok {
			return nil
		}
		if err := c.stream.Send(memory.set(next.result, next.err)); err != nil {
			return err
		}
		<-c.unsent
	}
}

// reply is reusable memory for the answers of a session.
type reply struct {
	message varvev1.AppendSessionResponse
	answer  varvev1.AppendSessionResponse_Result
	result  varvev1.AppendResponse
	at      timestamppb.Timestamp
	encoded []byte
}

// set returns the message for an answer. It is valid until the next call.
func (r *reply) set(result recordapi.AppendResult, err error) *varvev1.AppendSessionResponse {
	r.message.Shards = result.Shards
	if err != nil {
		d, _ := detail(err)
		r.message.Answer = &varvev1.AppendSessionResponse_Error{Error: d}
		return &r.message
	}
	appendResultOut(&r.result, &r.at, result)
	r.message.Answer, r.answer.Result = &r.answer, &r.result
	return &r.message
}
