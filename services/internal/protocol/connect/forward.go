package connect

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/sdk/link"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// forwardedHeader marks a request that another broker has forwarded.
const forwardedHeader = "Varve-Forwarded"

// DropBrokerHeaders removes the headers that only a broker may send from a client's request.
func DropBrokerHeaders(h http.Header) { h.Del(forwardedHeader) }

// ActsAsBroker reports whether a request presents a broker's credential or is for the peer service.
func ActsAsBroker(r *http.Request) bool {
	return principalIn(r.Header).ClaimsBroker() || strings.HasPrefix(r.URL.Path, "/"+peerpb.PeerServiceName+"/")
}

// IsBrokerCall reports whether a path is that of a call in a client's service that only brokers may make.
func IsBrokerCall(path string) bool {
	return path == varvev1connect.ClusterServiceCaptureShardsProcedure || path == varvev1connect.HealthServiceGetBrokerHealthProcedure ||
		path == varvev1connect.StatsServiceGetReplicaStatsProcedure || path == peerpb.LoadPeerServiceGetShardLoadProcedure ||
		path == peerpb.BackgroundPeerServiceGetBrokerJobsProcedure
}

// forwarder implements facade.Forwarder with Connect calls, or with their equivalents on a link; see [forward].
type forwarder struct {
	*clients
	client connect.HTTPClient
	peers  *Peers
	hop    api.Hop
}

// Do implements connect.HTTPClient. It adds the headers of a forwarded request, and recognizes
// the failures after which the leader certainly did not run the request.
func (f *forwarder) Do(r *http.Request) (*http.Response, error) {
	injectTrace(r)
	r.Header.Set(forwardedHeader, "1")
	r.Header.Set(link.ClusterHeader, f.hop.Cluster)
	if token := f.hop.Principal.Token(); token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := f.client.Do(r)
	if peer.NotSent(err) {
		return nil, errors.Join(api.ErrNotDelivered, err)
	}
	if err == nil && response.Header.Get(link.UndeliveredHeader) != "" { // The address leads to another cluster.
		return nil, errors.Join(api.ErrNotDelivered, response.Body.Close())
	}
	return response, err
}

// leaderError is the error of a forwarded call. A Connect client gets it as the leader sent it,
// and other protocols get its classification.
type leaderError struct {
	error
	failure *api.Failure
}

func (e leaderError) Unwrap() []error { return []error{e.error, e.failure} }

// leaderErrorIn converts the error of a forwarded call, which may be nil.
func leaderErrorIn(err error) error {
	if err == nil || errors.Is(err, api.ErrNotDelivered) {
		return err
	}
	if e, ok := errors.AsType[*connect.Error](err); ok && len(e.Details()) == 0 {
		if connectionBroke(e) {
			err = connect.NewError(connect.CodeUnavailable, fmt.Errorf("the connection to the leader failed: %w", e.Unwrap()))
		}
		err = api.OutcomeUnknown(err) // The transport failed, perhaps after the leader ran the request.
	}
	return leaderError{err, failureIn(detail(err))}
}

// connectionBroke recognizes the failures of a connection to which Connect gives another code than "unavailable".
// It reports a broken pipe or a reset as canceled, and most errors of an HTTP/2 stream as internal.
func connectionBroke(e *connect.Error) bool {
	canceled := e.Code() == connect.CodeCanceled && !errors.Is(e, context.Canceled)
	return !connect.IsWireError(e) && (canceled || e.Code() == connect.CodeInternal)
}

// streamRefOut returns a stream's name with its namespace, and the incarnation.
func streamRefOut(r api.StreamRef) (string, *uint64) {
	name, _ := meta.ParseStreamName(r.Name) // The operation has parsed it before.
	return name.String(), (*uint64)(r.Incarnation)
}

func (f *forwarder) Append(ctx context.Context, r recordapi.AppendRequest) (recordapi.AppendResult, error) {
	m := &varvev1.AppendRequest{Shard: r.Shard, Batch: r.Batch, Ack: varvev1.Ack(r.Ack), ExpectedOffset: (*uint64)(r.ExpectedOffset), FenceToken: r.FenceToken}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	m.Close, m.StreamSeq, m.Relaxed, m.TransactionId = r.Close, []byte(r.StreamSeq), r.Relaxed, r.Transaction
	if r.NotBefore != 0 {
		m.NotBefore = timeOut(r.NotBefore)
	}
	if w := r.Writer; w != nil {
		m.Writer = &varvev1.Writer{Id: []byte(w.ID), Epoch: w.Epoch, Sequence: w.Seq}
	}
	out, err := forward(ctx, f, appendCall, m, f.streams.Append)
	return recordapi.AppendResult{
		Incarnation: meta.Incarnation(out.GetIncarnation()), Shard: out.GetShard(), Lineage: meta.Lineage(out.GetLineage()), Tail: meta.Offset(out.GetTail()),
		HasOffsets: out.GetAppendTime() != nil, First: meta.Offset(out.GetFirstOffset()), Next: meta.Offset(out.GetNextOffset()), Time: timeIn(out.GetAppendTime()),
		Duplicate: out.GetDuplicate(), OffsetUnknown: out.GetOffsetUnknown(), Closed: out.GetClosed(), WriterSeq: out.GetWriterSequence(),
	}, err
}

func (f *forwarder) Read(ctx context.Context, r recordapi.ReadRequest) (*recordapi.Page, error) {
	out, err := forward(ctx, f, readCall, readRequestOut(r), f.streams.Read)
	if err != nil {
		return nil, err
	}
	return pageIn(out), nil
}

func readRequestOut(r recordapi.ReadRequest) *varvev1.ReadRequest {
	m := &varvev1.ReadRequest{
		Shard: r.Shard, Lineage: (*uint64)(r.Lineage), Clamp: r.Clamp, MaxRecords: r.MaxRecords, MaxBytes: r.MaxBytes, Wait: durationpb.New(r.Wait),
		AllowGaps: r.AllowGaps, LargeBatches: r.LargeBatches, StopWhenClosed: !r.IgnoreClose, StopAtTransaction: r.StopAtTransaction,
		StopInGap: r.StopInGap,
	}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	if r.Reader != (recordapi.GroupReader{}) {
		m.Reader = &varvev1.GroupReader{Group: r.Reader.Group, Member: r.Reader.Member}
	}
	if r.Batches {
		m.Format = varvev1.Format_FORMAT_BATCHES
	}
	if r.Until != nil {
		m.Until = timestamppb.New(*r.Until)
	}
	switch r.Start.Origin {
	case recordapi.FromTail: // This is the default.
	case recordapi.FromStart:
		m.Start = &varvev1.ReadRequest_FromStart{FromStart: true}
	case recordapi.FromOffset:
		m.Start = &varvev1.ReadRequest_Offset{Offset: uint64(r.Start.Offset)}
	case recordapi.FromTime:
		m.Start = &varvev1.ReadRequest_Time{Time: timestamppb.New(r.Start.Time)}
	case recordapi.BeforeTail:
		m.Start = &varvev1.ReadRequest_BeforeTail{BeforeTail: r.Start.Count}
	}
	return m
}

func pageIn(m *varvev1.ReadResponse) *recordapi.Page {
	return &recordapi.Page{
		Incarnation: meta.Incarnation(m.GetIncarnation()), Lineage: meta.Lineage(m.GetLineage()), Shard: m.GetShard(), Shards: m.GetShards(),
		Offset: meta.Offset(m.GetOffset()), Next: meta.Offset(m.GetNextOffset()), Gaps: m.GetGaps(), Ordered: m.GetOrdered(),
		Hidden: meta.Offset(m.GetHiddenAtTail()), Unstable: meta.Offset(m.GetUnstableAtTail()),
		Start: meta.Offset(m.GetStartOffset()), Tail: meta.Offset(m.GetTail()), TailKnown: m.Tail != nil, Closed: m.GetClosed(),
		Batches: each(m.GetBatches(), func(b *varvev1.StoredBatch) recordapi.StoredBatch {
			return recordapi.StoredBatch{Base: meta.Offset(b.GetBaseOffset()), Count: b.GetCount(), AppendTime: timeIn(b.GetAppendTime()), Data: b.GetData()}
		}),
		Records: each(m.GetRecords(), func(r *varvev1.Record) recordapi.Record {
			return recordapi.Record{AppendTime: timeIn(r.GetAppendTime()), Record: batch.Record{
				Key: r.Key, Value: r.Value, Headers: each(r.GetHeaders(), headerIn), Time: r.GetCreateTime().AsTime().UnixMilli(), Offset: int64(r.GetOffset()),
			}}
		}),
	}
}

// endsResponse is a message that has the ends of a shard.
type endsResponse interface {
	GetIncarnation() uint64
	GetLineage() uint64
	GetShards() uint32
	GetStartOffset() uint64
	GetTail() uint64
	GetLastAppendTime() *timestamppb.Timestamp
}

func endsIn(m endsResponse, shard uint32) recordapi.ShardEnds {
	return recordapi.ShardEnds{
		Incarnation: meta.Incarnation(m.GetIncarnation()), Lineage: meta.Lineage(m.GetLineage()), Shard: shard, Shards: m.GetShards(),
		Start: meta.Offset(m.GetStartOffset()), Tail: meta.Offset(m.GetTail()), LastAppend: timeIn(m.GetLastAppendTime()),
	}
}

func (f *forwarder) CheckTail(ctx context.Context, r api.ShardRef) (recordapi.ShardEnds, error) {
	m := &varvev1.CheckTailRequest{Shard: r.Shard}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := forward(ctx, f, checkTailCall, m, f.streams.CheckTail)
	ends := endsIn(out, r.Shard)
	ends.Closed = out.GetClosed()
	return ends, err
}

func (f *forwarder) Trim(ctx context.Context, r recordapi.TrimRequest) (recordapi.ShardEnds, error) {
	m := &varvev1.TrimRequest{Shard: r.Shard, Before: uint64(r.Before), Confirm: r.Confirm}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := f.streams.Trim(via(ctx, f), m)
	return endsIn(out, r.Shard), leaderErrorIn(err)
}

func (f *forwarder) Fence(ctx context.Context, r recordapi.FenceRequest) (recordapi.FenceResult, error) {
	m := &varvev1.FenceRequest{Shard: r.Shard, Token: r.Token, Strict: r.Strict, Inspect: r.Inspect, OnlyIfUnfenced: r.OnlyIfUnfenced}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := f.streams.Fence(via(ctx, f), m)
	return recordapi.FenceResult{
		Incarnation: meta.Incarnation(out.GetIncarnation()), Lineage: meta.Lineage(out.GetLineage()), Tail: meta.Offset(out.GetTail()),
		Token: out.GetToken(), Strict: out.GetStrict(),
	}, leaderErrorIn(err)
}

func (f *forwarder) CommitPositions(ctx context.Context, r groupapi.CommitRequest) ([]groupapi.Position, error) {
	m := &varvev1.CommitPositionsRequest{Group: r.Group, Rewind: r.Rewind, Commits: each(r.Commits, commitOut), Confirm: r.Confirm}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := f.groups.CommitPositions(via(ctx, f), m)
	return each(out.GetPositions(), positionIn), leaderErrorIn(err)
}

func (f *forwarder) ListPositions(ctx context.Context, r groupapi.PositionsRequest) ([]groupapi.Position, error) {
	m := &varvev1.ListPositionsRequest{Shard: r.Shard, Group: r.Group}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := f.groups.ListPositions(via(ctx, f), m)
	return each(out.GetPositions(), positionIn), leaderErrorIn(err)
}

func (f *forwarder) RepairShard(ctx context.Context, r adminapi.RepairRequest) (adminapi.Repair, error) {
	m := &varvev1.RepairShardRequest{Shard: r.Shard, Apply: r.Apply, GiveUpGaps: r.GiveUpGaps, Deep: r.Deep}
	m.Stream, m.Incarnation = streamRefOut(r.Stream)
	out, err := f.recovery.RepairShard(via(ctx, f), m)
	return repairIn(out), leaderErrorIn(err)
}
