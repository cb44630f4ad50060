package connect

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// statusOK is the status of a reply that has the call's response. Any other status is a Connect code, and the
// message is then an ErrorDetail.
const statusOK = 0

// forward makes a call over the link to the forwarder's broker. If the link declines it, forward makes the
// Connect call. The error has passed [leaderErrorIn].
func forward[T any, Request proto.Message, Response message[T]](
	ctx context.Context, f *forwarder, kind peer.CallKind, request Request, overConnect func(context.Context, Request) (Response, error),
) (Response, error) {
	large := callKinds[kind].reply == largeReply
	response := Response(new(T))
	err := f.overLink(ctx, kind, large, request, response)
	if err == nil {
		return response, nil
	}
	if !errors.Is(err, peer.ErrDeclined) {
		return nil, err
	}
	f.peers.declined.Inc()
	if !large {
		response, err = overConnect(via(ctx, f), request)
		return response, leaderErrorIn(err)
	}
	charged, done := f.charged()
	response, err = overConnect(via(ctx, charged), request)
	return response, done(response, err)
}

// overLink makes a call over the link, and fills in its response. It charges a large reply to the response of ctx.
func (f *forwarder) overLink(ctx context.Context, kind peer.CallKind, large bool, request, response proto.Message) error {
	header := peer.CallHeader{Kind: kind, Token: f.hop.Principal.Token()}
	injectCallTrace(ctx, &header)
	target := peer.CallTarget{Cluster: f.hop.Cluster, Broker: f.hop.Broker, Address: f.hop.Address, Bulk: large}
	reply, err := f.peers.dialer.CallLink(target).Call(ctx, header, request)
	if errors.Is(err, peer.ErrDeclined) {
		return err
	}
	if err != nil {
		return linkFailure(ctx, err)
	}
	defer reply.Release()
	if reply.Status() != statusOK {
		return replyErrorIn(ctx, reply)
	}
	if large {
		bytes := budget.Copies * int64(len(reply.Message()))
		reserved, err := budget.Reserve(ctx, budget.Local, bytes)
		if err != nil {
			return err
		}
		reserved.Keep(bytes)
	}
	if err := proto.Unmarshal(reply.Message(), response); err != nil {
		return linkFailure(ctx, err)
	}
	return nil
}

// linkFailure returns the error of a call that was sent and has no reply. Its outcome is unknown.
func linkFailure(ctx context.Context, err error) error {
	switch ended := ctx.Err(); {
	case errors.Is(ended, context.DeadlineExceeded):
		return leaderErrorIn(connect.NewError(connect.CodeDeadlineExceeded, ended))
	case ended != nil:
		return leaderErrorIn(connect.NewError(connect.CodeCanceled, ended))
	}
	// The cause is not wrapped, because it may be the error of the link's own context.
	return leaderErrorIn(connect.NewError(connect.CodeUnavailable, fmt.Errorf("the connection to the leader failed: %s", err.Error())))
}

// replyErrorIn returns the error of a reply, as the Connect call would have returned it.
func replyErrorIn(ctx context.Context, reply peer.Reply) error {
	d := new(varvev1.ErrorDetail)
	if err := proto.Unmarshal(reply.Message(), d); err != nil {
		return linkFailure(ctx, err)
	}
	encoded, err := connect.NewErrorDetail(d)
	if err != nil {
		return linkFailure(ctx, err)
	}
	failure := connect.NewWireError(connect.Code(reply.Status()), errors.New(d.GetMessage()))
	failure.AddDetail(encoded)
	return leaderErrorIn(failure)
}
