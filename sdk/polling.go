package sdk

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file replaces sessions with single calls, which pass any proxy.

// maxPoll is below the timeouts that proxies have by default.
const maxPoll = 25 * time.Second

// poll begins an append session that sends one batch at a time.
func (s *session) poll(ctx context.Context, e *endpoint, open *varvev1.AppendSessionOpen) error {
	stream, err := e.whole.Produce(ctx, &varvev1.ProduceRequest{Stream: open.GetStream(), Incarnation: open.Incarnation})
	if err != nil {
		return err
	}
	s.batches = make(chan []byte, maxInFlight)
	s.answers <- &varvev1.AppendSessionResponse{Answer: &varvev1.AppendSessionResponse_Opened{Opened: &varvev1.AppendSessionOpened{
		Incarnation: stream.GetIncarnation(), Lineage: uint64(stream.GetGeneration()) << 32, Shards: stream.GetShards(), MaxInFlight: 1,
	}}}
	request := &varvev1.AppendRequest{Stream: open.GetStream(), Incarnation: &stream.Incarnation, Shard: &open.Shard, FenceToken: open.FenceToken, Ack: open.GetAck()}
	go func() {
		defer close(s.answers)
		for s.err == nil {
			select {
			case request.Batch = <-s.batches:
				s.err = s.appendOne(ctx, e, request)
			case <-ctx.Done():
				s.err = ctx.Err()
			}
		}
	}()
	return nil
}

func (s *session) appendOne(ctx context.Context, e *endpoint, request *varvev1.AppendRequest) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer e.watch(e.client.options.Ping, cancel)()
	ctx, stop := e.watchConnection(ctx, request, 0, cancel)
	defer stop()
	result, err := e.streams.Append(ctx, request)
	if err == nil {
		return s.deliver(&varvev1.AppendSessionResponse{Shards: result.GetShards(), Answer: &varvev1.AppendSessionResponse_Result{Result: result}})
	}
	if detail := errorOf("", err).Detail; detail != nil {
		return s.deliver(&varvev1.AppendSessionResponse{Answer: &varvev1.AppendSessionResponse_Error{Error: detail}})
	}
	if errors.Is(context.Cause(ctx), errSilent) {
		return &Error{Retryable: true, Err: errSilent}
	}
	return err
}

// pageSource is a read session.
type pageSource interface {
	Receive() bool
	Msg() *varvev1.ReadSessionResponse
	Err() error
	Close() error
}

// openPages begins a reader's session. Only a read that waits for records would suffer from a proxy's buffer.
func (r *reader) openPages(ctx context.Context, e *endpoint, request *varvev1.ReadSessionRequest) (pageSource, error) {
	switch {
	case (r.follows() || r.o.wait > 0) && e.behindProxy(ctx):
		return &longPolls{ctx: ctx, reader: r, server: e}, nil
	case r.follows():
		return e.follows.ReadSession(ctx, request)
	}
	return e.scans.ReadSession(ctx, request)
}

// longPolls reads each page with a call of its own, from where its reader stands. An empty page is a heartbeat.
type longPolls struct {
	ctx    context.Context
	reader *reader
	server *endpoint
	page   *varvev1.ReadResponse
	owed   *uint64 // Where the committed records ended in the first page that had a tail.
	err    error
}

func (p *longPolls) Receive() bool {
	r := p.reader
	request, wait := r.request().GetRead(), min(r.heartbeat(), maxPoll)
	if left := r.waitLeft(); !r.follows() && (left > 0 || !p.heldBack(request)) {
		wait = min(wait, left)
	}
	switch {
	case p.page == nil: // Like a session, it says at once where it begins.
		wait = 0
	case len(p.page.GetBatches()) > 0:
	case wait == 0, p.page.GetNextOffset()+p.page.GetUnstableAtTail() < p.page.GetTail():
		return false
	}
	request.Follow, request.Wait, request.StopAtTransaction = false, durationpb.New(wait), p.page == nil
	p.page, p.err = p.server.streams.Read(p.ctx, request)
	if p.err == nil && p.owed == nil && p.page.Tail != nil {
		p.owed = new(p.page.GetTail() - p.page.GetHiddenAtTail())
	}
	return p.err == nil
}

// heldBack reports whether the request could take committed records that the last page has not reached. They may
// lie behind an open transaction, for which a read waits also after its own wait.
func (p *longPolls) heldBack(q *varvev1.ReadRequest) bool {
	full := q.MaxRecords != nil && q.GetMaxRecords() == 0 || q.MaxBytes != nil && q.GetMaxBytes() == 0
	return !full && p.owed != nil && p.page.GetNextOffset() < *p.owed
}

func (p *longPolls) Msg() *varvev1.ReadSessionResponse {
	return &varvev1.ReadSessionResponse{Page: p.page}
}

func (p *longPolls) Err() error { return p.err }

func (p *longPolls) Close() error { return nil }
