package connect

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// This file continues a session on the leader, for a client that follows no redirects.

// maxRelays is how many leaders in a row may refuse a relayed read before the client is told.
const maxRelays = 3

// followsRedirects reports whether the caller goes to the leader by itself.
func followsRedirects(ctx context.Context) bool {
	info, _ := connect.CallInfoForHandlerContext(ctx)
	h := info.RequestHeader()
	return h.Get(link.VersionHeader) != "" || h.Get(link.ClusterHeader) != "" // Brokers send the latter.
}

// leaderIn returns a client for the registered broker that an error names as the leader, or nil.
func (s *Server) leaderIn(ctx context.Context, err error, use peer.Use) *forwarder {
	if err == nil || ctx.Err() != nil {
		return nil
	}
	d, _ := detail(err)
	leader := meta.BrokerID(d.GetNotLeader().GetLeader())
	hop := api.Hop{Broker: leader, Address: s.api.Address(leader), Cluster: s.api.ClusterName(), Principal: callerOf(ctx).Principal}
	if hop.Address == "" {
		return nil
	}
	return s.opts.Peers.forwarder(use, hop)
}

// readRelay sends the pages of a read session, and keeps its request up to date for the next broker.
type readRelay struct {
	request *varvev1.ReadSessionRequest
	out     *connect.ServerStream[varvev1.ReadSessionResponse]
	pages   int
}

func (r *readRelay) send(m *varvev1.ReadSessionResponse) error {
	page, read := m.GetPage(), r.request.GetRead()
	read.Start = &varvev1.ReadRequest_Offset{Offset: page.GetNextOffset()}
	read.Incarnation, read.Lineage = new(page.GetIncarnation()), new(page.GetLineage())
	records, bytes := uint64(len(page.GetRecords())), 0
	for _, b := range page.GetBatches() {
		records += b.GetBaseOffset() + uint64(b.GetCount()) - max(b.GetBaseOffset(), page.GetOffset())
		bytes += len(b.GetData())
	}
	for _, record := range page.GetRecords() { // Their stored size is unknown, so the limit may be reached early.
		bytes += len(record.GetKey()) + len(record.GetValue())
	}
	read.MaxRecords, read.MaxBytes = less(read.MaxRecords, records), less(read.MaxBytes, uint64(bytes))
	r.pages++
	return r.out.Send(m)
}

func less(limit *uint64, used uint64) *uint64 {
	if limit == nil {
		return nil
	}
	return new(*limit - min(*limit, used))
}

// relayRead continues a session that ended with err, for as long as its errors name a leader.
func (s *Server) relayRead(ctx context.Context, r *readRelay, err error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.drain, func() { cancel(api.ErrStopping) })()
	for refusals := 0; refusals < maxRelays; refusals++ {
		leader, before := s.leaderIn(ctx, err, peer.RelayShared), r.pages
		if leader == nil {
			break
		}
		if err = r.copyFrom(ctx, leader); r.pages > before+1 {
			refusals = 0
		}
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (r *readRelay) copyFrom(ctx context.Context, leader *forwarder) error {
	ctx, call := connect.NewClientContext(ctx)
	call.RequestHeader().Set(link.LineageHeader, "1")
	in, err := leader.streams.ReadSession(via(ctx, leader), r.request)
	if err != nil {
		return relayError(err)
	}
	defer func() { _ = in.Close() }() // Err has reported how it ended.
	for in.Receive() {
		if err := r.send(in.Msg()); err != nil {
			return err
		}
		awaitMemory(ctx, budget.Copies*int64(proto.Size(in.Msg())))
	}
	return relayError(in.Err())
}

// relayError passes the leader's own error on, and makes a broken connection to it one that clients retry.
func relayError(err error) error {
	if e, ok := errors.AsType[*connect.Error](err); err == nil || ok && len(e.Details()) > 0 {
		return leaderErrorIn(err)
	}
	return meta.Errorf(meta.ErrUnavailable, "the connection to the shard's leader failed: %v", err)
}

// relayAppend passes an append session on to the leader, beginning with its first message.
func relayAppend(ctx context.Context, leader *forwarder, stream *appendStream, m *varvev1.AppendSessionRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	onward, err := leader.streams.AppendSession(via(ctx, leader))
	if err != nil {
		return relayError(err)
	}
	var sender sync.WaitGroup
	ended := make(chan error, 1)
	sender.Go(func() {
		var err error
		for err == nil && onward.Send(m) == nil { // Receive tells why a Send has failed.
			m, err = stream.Receive()
		}
		ended <- err
		_ = onward.CloseRequest()
	})
	defer func() {
		cancel()
		callOf(ctx).endReads()
		sender.Wait()
		_ = onward.CloseResponse()
	}()
	for opened := false; ; opened = true {
		answer, err := onward.Receive()
		switch {
		case errors.Is(err, io.EOF) && len(ended) > 0:
			if err = <-ended; errors.Is(err, io.EOF) {
				return nil
			}
			return api.OutcomeUnknown(cmp.Or(err, api.ErrStopping))
		case err != nil && opened:
			return api.OutcomeUnknown(relayError(err))
		case err != nil:
			return relayError(err)
		}
		if err := stream.Send(answer); err != nil {
			return err
		}
	}
}
