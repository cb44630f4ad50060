package connect

import (
	"context"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

// streamService serves StreamService.
type streamService struct{ *Server }

func (s *streamService) Append(ctx context.Context, r *varvev1.AppendRequest) (*varvev1.AppendResponse, error) {
	request := recordapi.AppendRequest{
		Stream: streamRefIn(r, r.Incarnation), Shard: r.Shard, Batch: r.Batch, Ack: recordapi.Ack(r.GetAck()),
		ExpectedOffset: (*meta.Offset)(r.ExpectedOffset), FenceToken: r.FenceToken, StreamSeq: string(r.GetStreamSeq()), Close: r.GetClose(),
		Relaxed: r.GetRelaxed(), NotBefore: timeIn(r.GetNotBefore()), Transaction: r.GetTransactionId(),
	}
	if w := r.GetWriter(); w != nil {
		request.Writer = &recordapi.Writer{ID: string(w.GetId()), Epoch: w.GetEpoch(), Seq: w.GetSequence()}
	}
	var err error
	if request.Records, err = newRecordsIn(r.GetRecords()); err != nil {
		return nil, err
	}
	result, err := s.api.Records.Append(ctx, callerOf(ctx), request)
	if err != nil {
		return nil, err
	}
	out := new(varvev1.AppendResponse)
	appendResultOut(out, new(timestamppb.Timestamp), result)
	return out, nil
}

// newRecordsIn decodes the records of an append. An absent key or value is null.
func newRecordsIn(records []*varvev1.Record) ([]batch.Record, error) {
	out := make([]batch.Record, len(records))
	for i, r := range records {
		if r.Offset != nil || r.AppendTime != nil {
			return nil, meta.Invalidf("record %d has an offset or an append time: omit them, because the server assigns both", i)
		}
		out[i] = batch.Record{Key: r.Key, Value: r.Value, Time: recordapi.NoCreateTime}
		if t := r.GetCreateTime(); t != nil {
			if err := t.CheckValid(); err != nil {
				return nil, meta.Invalidf("create time: %w", err)
			}
			out[i].Time = t.AsTime().UnixMilli()
		}
		for _, h := range r.GetHeaders() {
			if !utf8.ValidString(h.GetKey()) {
				return nil, meta.Invalidf("header name %q is not UTF-8", h.GetKey())
			}
			out[i].Headers = append(out[i].Headers, headerIn(h))
		}
	}
	return out, nil
}

func headerIn(h *varvev1.Header) batch.Header { return batch.Header{Key: h.GetKey(), Value: h.Value} }

// appendResultOut overwrites every field of out, so that sessions can reuse it. It uses at as the
// memory of the append time.
func appendResultOut(out *varvev1.AppendResponse, at *timestamppb.Timestamp, r recordapi.AppendResult) {
	out.Shards = r.Shards
	out.Tail, out.Incarnation, out.Lineage, out.Shard = uint64(r.Tail), uint64(r.Incarnation), uint64(r.Lineage), r.Shard
	out.Duplicate, out.OffsetUnknown, out.Closed, out.WriterSequence = r.Duplicate, r.OffsetUnknown, r.Closed, r.WriterSeq
	out.FirstOffset, out.NextOffset, out.AppendTime = uint64(r.First), uint64(r.Next), nil
	if r.HasOffsets {
		t := r.Time.Time()
		at.Seconds, at.Nanos = t.Unix(), int32(t.Nanosecond())
		out.AppendTime = at
	}
}

func (s *streamService) CheckTail(ctx context.Context, r *varvev1.CheckTailRequest) (*varvev1.CheckTailResponse, error) {
	e, err := s.api.Records.CheckTail(ctx, callerOf(ctx), shardRefIn(r, r.Incarnation))
	if err != nil {
		return nil, err
	}
	return &varvev1.CheckTailResponse{
		StartOffset: uint64(e.Start), Tail: uint64(e.Tail), Incarnation: uint64(e.Incarnation), Lineage: uint64(e.Lineage),
		Shard: e.Shard, Shards: e.Shards, LastAppendTime: lastAppendOut(e), Closed: e.Closed,
	}, nil
}

func lastAppendOut(e recordapi.ShardEnds) *timestamppb.Timestamp {
	if e.LastAppend == 0 {
		return nil
	}
	return timeOut(e.LastAppend)
}

func (s *streamService) Trim(ctx context.Context, r *varvev1.TrimRequest) (*varvev1.TrimResponse, error) {
	e, err := s.api.Records.Trim(ctx, callerOf(ctx), recordapi.TrimRequest{ShardRef: shardRefIn(r, r.Incarnation), Before: meta.Offset(r.GetBefore()), Confirm: r.GetConfirm()})
	if err != nil {
		return nil, err
	}
	return &varvev1.TrimResponse{
		StartOffset: uint64(e.Start), Tail: uint64(e.Tail), Incarnation: uint64(e.Incarnation), Lineage: uint64(e.Lineage),
		Shards: e.Shards, LastAppendTime: lastAppendOut(e),
	}, nil
}

func (s *streamService) Fence(ctx context.Context, r *varvev1.FenceRequest) (*varvev1.FenceResponse, error) {
	f, err := s.api.Records.Fence(ctx, callerOf(ctx), recordapi.FenceRequest{
		ShardRef: shardRefIn(r, r.Incarnation), Token: r.GetToken(), Strict: r.GetStrict(),
		AllShards: r.GetAllShards(), Inspect: r.GetInspect(), OnlyIfUnfenced: r.GetOnlyIfUnfenced(),
	})
	if err != nil {
		return nil, err
	}
	return &varvev1.FenceResponse{
		Tail: uint64(f.Tail), Incarnation: uint64(f.Incarnation), Lineage: uint64(f.Lineage), FencedShards: f.Shards, Token: f.Token, Strict: f.Strict,
	}, nil
}
