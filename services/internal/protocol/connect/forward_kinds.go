package connect

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// The kinds of calls that go over a link between brokers. The numbers never change. A broker declines a kind
// that it does not know, so a new one needs no feature.
const (
	appendCall    peer.CallKind = 1
	checkTailCall peer.CallKind = 2
	readCall      peer.CallKind = 3
)

// callKinds has the Connect call that each kind stands for. A link carries only the detail of an error, so no
// kind may fail with an [errorWithResult].
var callKinds = map[peer.CallKind]callKind{
	appendCall:    streamCall(varvev1connect.StreamServiceAppendProcedure, smallReply, (*streamService).Append),
	checkTailCall: streamCall(varvev1connect.StreamServiceCheckTailProcedure, smallReply, (*streamService).CheckTail),
	readCall:      streamCall(varvev1connect.StreamServiceReadProcedure, largeReply, (*streamService).Read),
}

type replySize int

const (
	smallReply replySize = iota
	// largeReply is for a call that changes nothing, because the broker that forwards it drops a reply for
	// which it has no memory.
	largeReply
)

type callKind struct {
	procedure  string
	reply      replySize
	newRequest func() proto.Message
	handle     func(ctx context.Context, s *Server, request proto.Message) (proto.Message, error)
}

// message is a pointer to the generated type T.
type message[T any] interface {
	*T
	proto.Message
}

// streamCall returns the kind for a method of StreamService.
func streamCall[T any, Request message[T], Response proto.Message](
	procedure string, reply replySize, method func(*streamService, context.Context, Request) (Response, error),
) callKind {
	return callKind{
		procedure:  procedure,
		reply:      reply,
		newRequest: func() proto.Message { return Request(new(T)) },
		handle: func(ctx context.Context, s *Server, request proto.Message) (proto.Message, error) {
			return method(&streamService{s}, ctx, request.(Request))
		},
	}
}
