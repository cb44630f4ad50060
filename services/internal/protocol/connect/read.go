package connect

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/recordapi"
)

func (s *streamService) Read(ctx context.Context, r *varvev1.ReadRequest) (*varvev1.ReadResponse, error) {
	request, err := readRequestIn(r)
	if err != nil {
		return nil, err
	}
	page, err := s.api.Records.Read(ctx, callerOf(ctx), request)
	if err != nil {
		return nil, err
	}
	return pageOut(page), nil
}

func (s *streamService) ReadSession(ctx context.Context, r *varvev1.ReadSessionRequest, out *connect.ServerStream[varvev1.ReadSessionResponse]) (err error) {
	var request recordapi.ReadSessionRequest
	if request.Heartbeat, err = durationIn("heartbeat", r.GetHeartbeat()); err != nil {
		return err
	}
	if r.GetRead() == nil {
		return meta.Invalidf("the session does not say what to read: set the field \"read\"")
	}
	if request.ReadRequest, err = readRequestIn(r.GetRead()); err != nil {
		return err
	}
	request.Zone, request.Stay = r.GetZone(), r.GetStay()
	request.MaxShards = r.GetMaxShards()
	out.ResponseHeader().Set("X-Accel-Buffering", "no")
	read := func(send func(*varvev1.ReadSessionResponse) error) error {
		return s.api.Records.ReadSession(ctx, callerOf(ctx), request, func(page *recordapi.Page, heartbeat bool) error {
			return send(&varvev1.ReadSessionResponse{Page: pageOut(page), Heartbeat: heartbeat})
		})
	}
	if request.Zone != "" || followsRedirects(ctx) {
		return read(out.Send)
	}
	relay := &readRelay{request: r, out: out}
	return s.relayRead(ctx, relay, read(relay.send))
}

func readRequestIn(r *varvev1.ReadRequest) (recordapi.ReadRequest, error) {
	out := recordapi.ReadRequest{
		ShardRef: shardRefIn(r, r.Incarnation), Lineage: (*meta.Lineage)(r.Lineage), Clamp: r.GetClamp(),
		MaxRecords: r.MaxRecords, MaxBytes: r.MaxBytes, Follow: r.GetFollow(), AllowGaps: r.GetAllowGaps(), IgnoreClose: !r.GetStopWhenClosed(),
		StopAtTransaction: r.GetStopAtTransaction(), StopInGap: r.GetStopInGap(), Reader: groupReaderIn(r.GetReader()),
	}
	switch r.GetFormat() {
	case varvev1.Format_FORMAT_UNSPECIFIED, varvev1.Format_FORMAT_RECORDS:
	case varvev1.Format_FORMAT_BATCHES:
		out.Batches, out.LargeBatches = true, r.GetLargeBatches()
	default:
		return out, meta.Invalidf("format %d is neither records nor batches", r.GetFormat())
	}
	if until := r.GetUntil(); until != nil {
		if err := until.CheckValid(); err != nil {
			return out, meta.Invalidf("until: %w", err)
		}
		out.Until = new(until.AsTime())
	}
	if _, err := durationIn("wait", r.GetWait()); err != nil {
		return out, err
	}
	out.Wait = r.GetWait().AsDuration()
	switch start := r.GetStart().(type) {
	case *varvev1.ReadRequest_Offset:
		out.Start = recordapi.Start{Origin: recordapi.FromOffset, Offset: meta.Offset(start.Offset)}
	case *varvev1.ReadRequest_Time:
		if err := start.Time.CheckValid(); err != nil {
			return out, meta.Invalidf("start time: %w", err)
		}
		out.Start = recordapi.Start{Origin: recordapi.FromTime, Time: start.Time.AsTime()}
	case *varvev1.ReadRequest_BeforeTail:
		out.Start = recordapi.Start{Origin: recordapi.BeforeTail, Count: start.BeforeTail}
	case *varvev1.ReadRequest_FromStart:
		if start.FromStart {
			out.Start.Origin = recordapi.FromStart
		}
	}
	return out, nil
}

func pageOut(p *recordapi.Page) *varvev1.ReadResponse {
	out := &varvev1.ReadResponse{
		Offset: uint64(p.Offset), NextOffset: uint64(p.Next), StartOffset: uint64(p.Start), Gaps: p.Gaps, Closed: p.Closed,
		HiddenAtTail: uint64(p.Hidden), UnstableAtTail: uint64(p.Unstable), Ordered: p.Ordered,
		Incarnation: uint64(p.Incarnation), Lineage: uint64(p.Lineage), Shard: p.Shard, Shards: p.Shards,
	}
	if p.TailKnown {
		out.Tail = new(uint64(p.Tail))
	}
	out.Batches = each(p.Batches, func(b recordapi.StoredBatch) *varvev1.StoredBatch {
		return &varvev1.StoredBatch{BaseOffset: uint64(b.Base), Count: b.Count, AppendTime: timeOut(b.AppendTime), Data: b.Data}
	})
	var appended *timestamppb.Timestamp // The records of a batch share one message.
	out.Records = each(p.Records, func(r recordapi.Record) *varvev1.Record {
		if appended == nil || timeIn(appended) != r.AppendTime {
			appended = timeOut(r.AppendTime)
		}
		return &varvev1.Record{
			Key: r.Key, Value: r.Value, Headers: each(r.Headers, headerOut), Offset: new(uint64(r.Offset)),
			AppendTime: appended, CreateTime: timestamppb.New(batch.PortableTime(r.Time)),
		}
	})
	return out
}

func headerOut(h batch.Header) *varvev1.Header {
	return &varvev1.Header{Key: batch.PortableName(h.Key), Value: h.Value}
}
