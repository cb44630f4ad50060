package sdk

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// safety says when a unary call may be sent again.
type safety uint8

const (
	always   safety = iota // repeating changes nothing
	certain                // only when the try before certainly was not applied
	readOnly               // like always, and a failure has applied nothing
)

// call makes a unary call, again and again where that may help and cannot hurt,
// until ctx ends.
func call[Req, Res any](ctx context.Context, c *Client, op string, s safety, request *Req, do func(*endpoint, context.Context, *Req) (*Res, error)) (*Res, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(c.ctx, func() { cancel(ErrClosed) })()
	route, began := c.newRoute(), time.Now()
	applied := AppliedNo // of the tries so far
	for ctx.Err() == nil {
		route.seeded = forOneBroker(request, time.Since(began) >= c.options.ConnectTimeout)
		res, e := try(ctx, route, op, s, request, do)
		if e == nil {
			return res, nil
		}
		again := e.Retryable && (s == always || e.Applied == AppliedNo)
		if applied == AppliedUnknown {
			e.Applied = AppliedUnknown // an earlier try may have been
		}
		applied = e.Applied
		switch {
		case ctx.Err() != nil:
			route.leave(e)
		case again:
			_ = route.failed(ctx, e) // the loop looks at ctx
		default:
			route.leave(e)
			return nil, e
		}
	}
	return nil, route.expired(op, applied, context.Cause(ctx))
}

// try makes a call once.
func try[Req, Res any](ctx context.Context, r *route, op string, s safety, request *Req, do func(*endpoint, context.Context, *Req) (*Res, error)) (*Res, *Error) {
	server, patience := r.server(ctx), r.patience(ctx)
	if s == certain {
		// Once it is sent, no other server can take it over.
		if r.client.directory.several() && server.hangs(ctx, patience) {
			return nil, &Error{Op: op, Retryable: true, Applied: AppliedNo, Err: errSilent}
		}
		patience = r.client.options.Ping
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer server.watch(patience, cancel)()
	if s != certain {
		var stop func()
		ctx, stop = server.watchConnection(ctx, request, r.silences, cancel)
		defer stop()
	}
	ctx, sent := r.client.watched(ctx)
	res, err := do(server, ctx, request)
	if err == nil {
		return res, nil
	}
	e := errorOf(op, err)
	switch {
	case e.Detail != nil:
	case errors.Is(context.Cause(ctx), errSilent):
		e = &Error{Op: op, Retryable: true, Err: errSilent}
	case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
		e = &Error{Op: op, Retryable: true, Err: errors.New(err.Error())} // the connect timeout, not the caller's deadline
	}
	if s == readOnly || !sent() {
		e.Applied = AppliedNo
	}
	return nil, e
}

// forOneBroker reports whether the answer to a request depends on which broker is asked, so
// that no other may stand in for those that the caller named. Most of a description is the
// same everywhere, so one that is overdue is taken from any broker.
func forOneBroker(request any, overdue bool) bool {
	switch request.(type) {
	case *varvev1.AbandonShardRequest, *varvev1.CaptureShardsRequest, *varvev1.ConfirmClockRequest:
		return true
	case *varvev1.DescribeShardRequest:
		return !overdue
	}
	return false
}

// watched tells whether a request got as far as a connection: without one, nothing of
// it was sent. Another HTTP client than ours is not asked.
func (c *Client) watched(ctx context.Context) (context.Context, func() bool) {
	if c.options.HTTPClient != nil {
		return ctx, func() bool { return true }
	}
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	return ctx, connected.Load
}

// Tail is where a shard begins and ends.
type Tail struct {
	Start, Next uint64    // the first offset that can be read; the next one to be written
	LastAppend  time.Time // append time of the last batch or command; zero while there was no record
	Incarnation uint64
	Lineage     uint64
	Shards      uint32 // of the stream
	Closed      bool   // the shard takes no more records; only [Client.CheckTail] sets it
}

// CheckTail asks where a shard begins and ends. The answer is linearizable: it holds
// all that was acknowledged before the call.
func (c *Client) CheckTail(ctx context.Context, s Shard) (Tail, error) {
	r, err := call(ctx, c, "check the tail of "+s.String(), readOnly,
		&varvev1.CheckTailRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number},
		func(e *endpoint, ctx context.Context, r *varvev1.CheckTailRequest) (*varvev1.CheckTailResponse, error) {
			return e.streams.CheckTail(ctx, r)
		})
	if err != nil {
		return Tail{}, err
	}
	t := tailOf(r)
	t.Shards, t.Closed = max(1, t.Shards), r.GetClosed()
	return t, nil
}

func tailOf(r interface {
	GetStartOffset() uint64
	GetTail() uint64
	GetLastAppendTime() *timestamppb.Timestamp
	GetIncarnation() uint64
	GetLineage() uint64
	GetShards() uint32
}) Tail {
	t := Tail{Start: r.GetStartOffset(), Next: r.GetTail(), Incarnation: r.GetIncarnation(), Lineage: r.GetLineage(), Shards: r.GetShards()}
	if at := r.GetLastAppendTime(); at != nil {
		t.LastAppend = at.AsTime()
	}
	return t
}

// Trim drops a shard's records below an offset and returns what the shard holds
// then. An offset below the start changes nothing. The error is [ErrUnconfirmed] if the
// trim would remove unfinished jobs, or records that a feed has not copied.
func (c *Client) Trim(ctx context.Context, s Shard, before uint64) (Tail, error) {
	op := fmt.Sprintf("trim %s before offset %d", s, before)
	safe := always
	if s.Incarnation == 0 {
		safe = certain // the name may belong to another stream by then
	}
	r, err := call(ctx, c, op, safe,
		&varvev1.TrimRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number, Before: before, Confirm: isConfirmed(ctx)},
		func(e *endpoint, ctx context.Context, r *varvev1.TrimRequest) (*varvev1.TrimResponse, error) {
			return e.streams.Trim(ctx, r)
		})
	if err != nil {
		return Tail{}, err
	}
	return tailOf(r), nil
}

// Fence sets a shard's fence token, at most 128 bytes; an empty one takes the fence
// away. With strict, appends that name no token are refused too. It returns the next
// offset: what lies below was appended before the fence. A call whose outcome is not
// known is not repeated, as that could undo somebody else's fence.
// [Client.FenceStream] fences all shards.
func (c *Client) Fence(ctx context.Context, s Shard, token string, strict bool) (uint64, error) {
	r, err := call(ctx, c, "fence "+s.String(), certain,
		&varvev1.FenceRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number, Token: token, Strict: strict},
		func(e *endpoint, ctx context.Context, r *varvev1.FenceRequest) (*varvev1.FenceResponse, error) {
			return e.streams.Fence(ctx, r)
		})
	return r.GetTail(), err
}
