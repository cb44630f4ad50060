package connect

import (
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// A forwarded message is decoded and encoded again, which must not change it.
func TestForwardedMessagesAreUnchanged(t *testing.T) {
	same := func(got, want proto.Message) {
		t.Helper()
		if !proto.Equal(got, want) {
			t.Errorf("after forwarding: %v, want %v", got, want)
		}
	}
	at, later := timestamppb.New(time.UnixMilli(1_000_001)), timestamppb.New(time.UnixMicro(2_000_000_001))
	for _, r := range []*varvev1.ReadRequest{
		{},
		{Start: &varvev1.ReadRequest_FromStart{FromStart: true}, Format: varvev1.Format_FORMAT_BATCHES, MaxRecords: new(uint64(0))},
		{Start: &varvev1.ReadRequest_Offset{}, Incarnation: new(uint64(1)), Lineage: new(uint64(2)), Clamp: true, AllowGaps: true},
		{Start: &varvev1.ReadRequest_Time{Time: at}, Until: later, MaxBytes: new(uint64(3))},
		{Start: &varvev1.ReadRequest_BeforeTail{BeforeTail: 4}, Shard: 5},
	} {
		r.Stream, r.Wait = "a/b", durationpb.New(time.Second)
		decoded, err := readRequestIn(r)
		if err != nil {
			t.Fatal(err)
		}
		same(readRequestOut(decoded), r)
	}
	for _, page := range []*varvev1.ReadResponse{
		{Offset: 1, NextOffset: 2, StartOffset: 3, Incarnation: 4, Lineage: 5, Shard: 6, Shards: 7},
		{Tail: new(uint64(0)), Batches: []*varvev1.StoredBatch{{BaseOffset: 1, Count: 2, AppendTime: later, Data: []byte("x")}}},
		{Records: []*varvev1.Record{
			{Offset: new(uint64(0)), AppendTime: at, CreateTime: at, Key: []byte{}},
			{Offset: new(uint64(1)), AppendTime: later, CreateTime: at, Value: []byte("v"), Headers: []*varvev1.Header{{Key: "null"}, {Key: "empty", Value: []byte{}}}},
		}},
	} {
		same(pageOut(pageIn(page)), page)
	}
	for _, c := range []*varvev1.PositionCommit{
		{Shard: 1, Position: &varvev1.PositionCommit_Offset{}, Expected: new(uint64(0)), Lineage: new(uint64(2))},
		{Position: &varvev1.PositionCommit_Forget{Forget: true}},
	} {
		same(commitOut(commitIn(c)), c)
	}
	position := &varvev1.GroupPosition{Group: "g", Shard: 1, Offset: 2, CommitTime: later, StartOffset: 3, Tail: 4, Trimmed: 5, Incarnation: 6, Lineage: 7}
	same(positionOut(positionIn(position)), position)
}

// refusingTransport records the headers of a request and fails as a refused dial does.
type refusingTransport struct{ header http.Header }

func (r *refusingTransport) Do(request *http.Request) (*http.Response, error) {
	r.header = request.Header.Clone()
	return nil, errors.Join(&net.OpError{Op: "dial", Err: errors.New("refused")}, request.Body.Close())
}

func TestForwardedRequestNamesItsCallerAndCluster(t *testing.T) {
	transport, hop := new(refusingTransport), api.Hop{Address: "127.0.0.1:1", Cluster: "c", Principal: access.Bearer("token")}
	leader := forwarderWith(transport, hop)
	if _, err := leader.CheckTail(t.Context(), api.ShardRef{Stream: api.StreamRef{Name: "a/b"}}); !errors.Is(err, api.ErrNotDelivered) {
		t.Errorf("call after a refused dial = %v, want ErrNotDelivered", err)
	}
	if h := transport.header; principalIn(h) != hop.Principal || h.Get(link.ClusterHeader) != hop.Cluster || h.Get(forwardedHeader) == "" {
		t.Errorf("headers = %v, want the caller's token, the cluster and %s", h, forwardedHeader)
	}
	if name, _ := streamRefOut(api.StreamRef{Name: "b"}); name != "default/b" {
		t.Errorf("forwarded name = %q, want it with its namespace", name)
	}
}
