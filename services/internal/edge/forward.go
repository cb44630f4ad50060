package edge

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// forwarder answers StreamService for shards that other brokers lead, too: a unary call
// goes on to the leader, once. A session is told where the leader is; so is a call that
// was sent here by another broker, since the two disagree and will soon see the same.
//
// What goes on is the request as it came: whether it means a name or one incarnation of
// it is judged where it is carried out.
type forwarder struct{ *streams }

const forwardedHeader = "Varve-Forwarded"

// Append stores records.
func (f forwarder) Append(ctx context.Context, r *varvev1.AppendRequest) (*varvev1.AppendResponse, error) {
	out, err := f.streams.Append(ctx, r)
	return forward(ctx, f, out, err, func(ctx context.Context, c varvev1connect.StreamServiceClient) (*varvev1.AppendResponse, error) {
		return c.Append(ctx, r)
	})
}

// Read returns a page.
func (f forwarder) Read(ctx context.Context, r *varvev1.ReadRequest) (*varvev1.ReadResponse, error) {
	out, err := f.streams.Read(ctx, r)
	return forward(ctx, f, out, err, func(ctx context.Context, c varvev1connect.StreamServiceClient) (*varvev1.ReadResponse, error) {
		return c.Read(ctx, r)
	})
}

// CheckTail says where a shard ends.
func (f forwarder) CheckTail(ctx context.Context, r *varvev1.CheckTailRequest) (*varvev1.CheckTailResponse, error) {
	out, err := f.streams.CheckTail(ctx, r)
	return forward(ctx, f, out, err, func(ctx context.Context, c varvev1connect.StreamServiceClient) (*varvev1.CheckTailResponse, error) {
		return c.CheckTail(ctx, r)
	})
}

// Trim moves a shard's start.
func (f forwarder) Trim(ctx context.Context, r *varvev1.TrimRequest) (*varvev1.TrimResponse, error) {
	out, err := f.streams.Trim(ctx, r)
	return forward(ctx, f, out, err, func(ctx context.Context, c varvev1connect.StreamServiceClient) (*varvev1.TrimResponse, error) {
		return c.Trim(ctx, r)
	})
}

// Fence sets a shard's fence token.
func (f forwarder) Fence(ctx context.Context, r *varvev1.FenceRequest) (*varvev1.FenceResponse, error) {
	out, err := f.streams.Fence(ctx, r)
	return forward(ctx, f, out, err, func(ctx context.Context, c varvev1connect.StreamServiceClient) (*varvev1.FenceResponse, error) {
		return c.Fence(ctx, r)
	})
}

func forward[T any](ctx context.Context, f forwarder, out *T, err error, call func(context.Context, varvev1connect.StreamServiceClient) (*T, error)) (*T, error) {
	return goOn(ctx, f.Server, varvev1connect.NewStreamServiceClient, out, err, call)
}

// goOn has the leader answer instead, where that is why a call failed here.
func goOn[C, T any](ctx context.Context, s *Server, dial func(connect.HTTPClient, string, ...connect.ClientOption) C, out *T, err error, call func(context.Context, C) (*T, error)) (*T, error) {
	var other *meta.NotLeader
	if !errors.As(err, &other) || other.Address == "" {
		return out, err
	}
	if d, _ := detail(err); d.GetApplied() != varvev1.Applied_APPLIED_NO {
		return out, err // it may stand in a log already
	}
	info, _ := connect.CallInfoForHandlerContext(ctx)
	if info.RequestHeader().Get(forwardedHeader) != "" {
		return out, err
	}
	onward, sent := connect.NewClientContext(ctx)
	sent.RequestHeader().Set(forwardedHeader, "1")
	if token := info.RequestHeader().Get("Authorization"); token != "" {
		sent.RequestHeader().Set("Authorization", token)
	}
	told := err
	sent.RequestHeader().Set(link.ClusterHeader, s.broker.ClusterName())
	address := cmp.Or(s.address(other.Leader), other.Address)
	there, err := call(onward, dial(sameCluster{s.leaders}, "http://"+address, connect.WithAcceptCompression("gzip", nil, nil)))
	if dial := (*net.OpError)(nil); errors.As(err, &dial) && dial.Op == "dial" || errors.Is(err, errOtherCluster) {
		return out, told // it never left: the leader is being restarted, and the client may try again
	}
	if failed := (*connect.Error)(nil); errors.As(err, &failed) && len(failed.Details()) == 0 {
		return nil, &unanswered{err} // it broke on the way: who knows how far it came
	}
	return there, err
}

var errOtherCluster = errors.New("the leader's address leads to another cluster")

// sameCluster turns the refusal by a broker of another cluster into errOtherCluster.
type sameCluster struct{ *http.Client }

// Do is connect.HTTPClient's.
func (c sameCluster) Do(r *http.Request) (*http.Response, error) {
	answer, err := c.Client.Do(r)
	if err == nil && answer.Header.Get(link.UndeliveredHeader) != "" {
		return nil, errors.Join(errOtherCluster, answer.Body.Close())
	}
	return answer, err
}

// silence is how long a leader may be unheard of, by ping or by dial, before a call that
// went on to it is answered without it: the two may be cut off from each other while the
// client reaches both.
const silence = 2 * time.Second

// newLeaders is the client for calls that go on to other brokers.
func newLeaders(dial func(ctx context.Context, network, address string) (net.Conn, error)) *http.Client {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Client{Transport: &http.Transport{
		Protocols: protocols, DialContext: dial, IdleConnTimeout: time.Minute,
		HTTP2: &http.HTTP2Config{SendPingTimeout: silence, PingTimeout: silence},
	}}
}
