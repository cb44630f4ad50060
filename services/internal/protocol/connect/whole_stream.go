package connect

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// wholeStreamService serves WholeStreamService.
type wholeStreamService struct{ *Server }

func (s *wholeStreamService) Produce(ctx context.Context, r *varvev1.ProduceRequest) (*varvev1.ProduceResponse, error) {
	records, err := newRecordsIn(r.GetRecords())
	if err != nil {
		return nil, err
	}
	idle, err := durationIn("idle", r.GetIdle())
	if err != nil {
		return nil, err
	}
	out, err := s.api.Records.Produce(ctx, callerOf(ctx), recordapi.ProduceRequest{
		Stream: streamRefIn(r, r.Incarnation), Producer: r.GetProducer(), Records: records, Shard: r.Shard, Compress: r.GetCompress(),
		Ack: recordapi.Ack(r.GetAck()), ExpectedOffset: (*meta.Offset)(r.ExpectedOffset), FenceToken: r.FenceToken, Idle: idle,
	})
	if err != nil {
		return nil, err
	}
	return &varvev1.ProduceResponse{
		Producer: out.Producer, RecordShards: out.RecordShards, Incarnation: uint64(out.Incarnation), Shards: out.Shards, Generation: out.Generation,
		Results: each(out.Results, func(r recordapi.AppendResult) *varvev1.AppendResponse {
			m := new(varvev1.AppendResponse)
			appendResultOut(m, new(timestamppb.Timestamp), r)
			return m
		}),
		Compress: r.GetCompress(),
	}, nil
}

func (s *wholeStreamService) Fetch(ctx context.Context, r *varvev1.FetchRequest) (*varvev1.FetchResponse, error) {
	if _, err := durationIn("wait", r.GetWait()); err != nil {
		return nil, err
	}
	start := recordapi.Start{Origin: recordapi.FromStart}
	switch r.GetStart().(type) {
	case *varvev1.FetchRequest_Time:
		if err := r.GetTime().CheckValid(); err != nil {
			return nil, meta.Invalidf("start time: %w", err)
		}
		start = recordapi.Start{Origin: recordapi.FromTime, Time: r.GetTime().AsTime()}
	case *varvev1.FetchRequest_BeforeTail:
		start = recordapi.Start{Origin: recordapi.BeforeTail, Count: r.GetBeforeTail()}
		if start.Count == 0 {
			start.Origin = recordapi.FromTail
		}
	}
	out, err := s.api.Records.ReadStream(ctx, callerOf(ctx), recordapi.StreamReadRequest{
		Stream: r.GetStream(), Cursor: r.GetCursor(), Start: start, Shards: r.GetShards(), Wait: r.GetWait().AsDuration(), Clamp: r.GetClamp(),
		Reader: groupReaderIn(r.GetReader()),
	})
	if err != nil {
		return nil, err
	}
	relayed := each(out.Relayed, func(r recordapi.RelayedShards) *varvev1.RelayedShards {
		return &varvev1.RelayedShards{Cluster: s.api.ClusterName(), Broker: string(r.Leader), Address: r.Address, Shards: r.Shards}
	})
	return &varvev1.FetchResponse{Pages: each(out.Pages, pageOut), Cursor: out.Cursor, CaughtUp: out.CaughtUp, Closed: out.Closed, Relayed: relayed}, nil
}
