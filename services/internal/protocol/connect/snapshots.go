package connect

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

func (s *clusterService) CreateSnapshot(ctx context.Context, _ *varvev1.CreateSnapshotRequest) (*varvev1.CreateSnapshotResponse, error) {
	snapshot, err := s.api.Snapshots.Create(ctx, callerOf(ctx))
	return &varvev1.CreateSnapshotResponse{Snapshot: snapshotOut(snapshot)}, err
}

func (s *clusterService) ListSnapshots(ctx context.Context, r *varvev1.ListSnapshotsRequest) (*varvev1.ListSnapshotsResponse, error) {
	if r.GetSnapshot() == "" {
		list, err := s.api.Snapshots.List(ctx, callerOf(ctx))
		return &varvev1.ListSnapshotsResponse{Snapshots: each(list, snapshotOut)}, err
	}
	snapshot, err := s.api.Snapshots.Get(ctx, callerOf(ctx), r.GetSnapshot())
	return &varvev1.ListSnapshotsResponse{Snapshots: []*varvev1.Snapshot{snapshotOut(snapshot)}}, err
}

func (s *clusterService) DeleteSnapshot(ctx context.Context, r *varvev1.DeleteSnapshotRequest) (*varvev1.DeleteSnapshotResponse, error) {
	return &varvev1.DeleteSnapshotResponse{}, s.api.Snapshots.Delete(ctx, callerOf(ctx), r.GetSnapshot())
}

func (s *clusterService) UndeleteStream(ctx context.Context, r *varvev1.UndeleteStreamRequest) (*varvev1.UndeleteStreamResponse, error) {
	u, err := s.api.Snapshots.Undelete(ctx, callerOf(ctx), adminapi.UndeleteRequest{
		Snapshot: r.GetSnapshot(), Stream: r.GetStream(), As: r.GetAs(), Replace: r.GetReplace(), RequestID: r.GetRequestId(),
	})
	return &varvev1.UndeleteStreamResponse{Incarnation: uint64(u.Incarnation), CopiedBytes: u.Copied, TotalBytes: u.Total, Done: u.Done}, err
}

func snapshotOut(s adminapi.Snapshot) *varvev1.Snapshot {
	out := &varvev1.Snapshot{
		Id: s.ID.String(), State: string(s.State), Scheduled: s.Scheduled, CreateTime: timeOut(s.Created),
		Streams: s.Streams, Shards: s.Shards, Missing: s.Missing, NotAtomic: s.NotAtomic, Failure: s.Failure,
	}
	for _, m := range s.MissingShards {
		out.MissingShards = append(out.MissingShards, &varvev1.MissingShard{Stream: m.Shard.Stream.String(), Shard: m.Shard.Shard, Reason: m.Why})
	}
	return out
}

func (s *clusterService) CaptureShards(ctx context.Context, r *varvev1.CaptureShardsRequest) (*varvev1.CaptureShardsResponse, error) {
	names := each(r.GetShards(), func(m *varvev1.ShardName) adminapi.ShardName {
		return adminapi.ShardName{Stream: m.GetStream(), Incarnation: meta.Incarnation(m.GetIncarnation()), Shard: m.GetShard()}
	})
	captured, err := s.api.Snapshots.Capture(ctx, callerOf(ctx), names)
	return &varvev1.CaptureShardsResponse{Shards: each(captured, capturedOut)}, err
}

func capturedOut(c adminapi.Captured) *varvev1.CapturedShard {
	out := &varvev1.CapturedShard{
		Epoch: uint64(c.Row.Epoch), Lineage: uint64(c.Row.Base.Lineage), Mark: uint64(c.Row.Base.Mark), Through: uint64(c.Row.Base.Through),
		NextOffset: uint64(c.Row.Base.Next), CommittedLsn: uint64(c.Row.Committed), Deleted: errors.Is(c.Err, meta.ErrNotFound),
	}
	if c.Err != nil {
		out.Trouble = c.Err.Error()
	}
	return out
}
