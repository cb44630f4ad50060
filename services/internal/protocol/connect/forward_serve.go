package connect

import (
	"context"
	"net/http"
	"runtime/debug"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/base/parse"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/security/access"
)

// maxDecodingCost is the most memory that decoding a request from a link may take.
const maxDecodingCost = 64 << 10

// ServeForwarded serves [peer.CallPath], the link over which another broker forwards calls. Opening the link gives
// a call no rights: each is admitted with the credential of its client.
func (s *Server) ServeForwarded(w http.ResponseWriter, r *http.Request) {
	if err := peer.Admit(r.Context(), ""); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	if cluster := s.api.ClusterName(); r.Header.Get(link.ClusterHeader) != cluster {
		undelivered(w, http.StatusMisdirectedRequest, "the address leads to a broker of cluster %s", cluster)
		return
	}
	if s.drain.Err() != nil {
		undelivered(w, http.StatusServiceUnavailable, "%v", api.ErrStopping)
		return
	}
	conn, err := link.Accept(w, r, s.opts.Write)
	if err != nil {
		return // Accept has answered.
	}
	l := &forwardingLink{s: s, origin: access.OriginOf(r.RemoteAddr, nil), connection: peer.CallerOf(r)}
	l.origin.Forwarded = true
	l.tracer, _ = r.Context().Value(tracerKey{}).(trace.Tracer)
	err = peer.ServeCalls(s.drain, conn, l.accept)
	s.opts.Logger.Debug("a link for forwarded calls ended", "broker", r.RemoteAddr, "why", err)
}

// forwardingLink has what the calls of one link share.
type forwardingLink struct {
	s          *Server
	origin     access.Origin
	connection string       // Quotas count all links of a broker as one connection.
	tracer     trace.Tracer // Nil if the server does not trace.
}

// forwardedCall is a call that has arrived on a link.
type forwardedCall struct {
	call
	link    *forwardingLink
	kind    callKind
	header  peer.CallHeader
	request proto.Message
	memory  budget.Share // That of the request.
}

// accept implements peer.AcceptCall. It declines every request that would have to wait or be refused before it
// runs. The other broker then makes the Connect call, which has the rules for those cases.
func (l *forwardingLink) accept(h peer.CallHeader, encoded []byte) peer.IncomingCall {
	kind, known := callKinds[h.Kind]
	if !known || l.s.drain.Err() != nil {
		return nil
	}
	request := kind.newRequest()
	cost, err := parse.Proto(encoded, request.ProtoReflect().Descriptor())
	if err != nil || cost > maxDecodingCost {
		return nil
	}
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(encoded, request); err != nil {
		return nil
	}
	c := &forwardedCall{link: l, kind: kind, header: h, request: request}
	if !l.s.arriving.n.TryGrow(&c.memory, max(cost, int64(len(encoded))), l.s.opts.Arriving) {
		return nil
	}
	c.s = l.s
	c.charges.Connection = l.connection
	c.caller = api.Caller{Principal: access.Bearer(h.Token), Call: &c.charges, NoForwarding: true}
	return c
}

// Run implements peer.IncomingCall.
func (c *forwardedCall) Run(ctx context.Context, replier peer.Replier) {
	defer c.s.arriving.n.Release(&c.memory)
	defer c.charges.End()
	if c.link.tracer != nil {
		var span trace.Span
		ctx, span = startCallSpan(ctx, c.link.tracer, c.kind.procedure, &c.header)
		defer span.End()
	}
	ctx, c.response = c.s.api.BeginResponse(context.WithValue(ctx, callKey{}, &c.call))
	defer c.response.Release()

	response, err := c.admitAndHandle(ctx)
	if err != nil {
		d, code := detail(err)
		replier.Send(uint8(code), d, c.response.Advance)
		return
	}
	if c.kind.reply == largeReply {
		c.response.Sending(budget.Copies*int64(proto.Size(response)), replier.Abort)
	}
	replier.Send(statusOK, response, c.response.Advance)
}

// admitAndHandle has the steps of [Server.authenticate] and [watcher.WrapUnary].
func (c *forwardedCall) admitAndHandle(ctx context.Context) (proto.Message, error) {
	ctx, release, err := c.s.api.Admit(ctx, c.caller.Principal, c.link.origin)
	if err != nil {
		return nil, err
	}
	defer release()
	if c.header.Timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.header.Timeout)
		defer cancel()
	}
	start := time.Now()
	response, err := c.handle(ctx)
	err = wire(api.Conclude(ctx, c.kind.procedure, err))
	annotateSpan(ctx, c.request, err)
	(&watcher{c.s}).done(c.kind.procedure, start, err)
	return response, err
}

// handle runs the handler of the Connect call. A panic fails only this call.
func (c *forwardedCall) handle(ctx context.Context) (_ proto.Message, err error) {
	defer func() {
		if p := recover(); p != nil {
			c.s.opts.Logger.Error("a handler panicked", "procedure", c.kind.procedure, "panic", p, "stack", string(debug.Stack()))
			err = errPanic
		}
	}()
	return c.kind.handle(ctx, c.s, c.request)
}
