package connect

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

// recoveryService serves RecoveryService.
type recoveryService struct{ *Server }

func (s *recoveryService) RepairShard(ctx context.Context, r *varvev1.RepairShardRequest) (*varvev1.RepairShardResponse, error) {
	done, err := s.api.Shards.Repair(ctx, callerOf(ctx), adminapi.RepairRequest{
		ShardRef: shardRefIn(r, r.Incarnation), Apply: r.GetApply(), GiveUpGaps: r.GetGiveUpGaps(), Deep: r.GetDeep(),
	})
	return repairOut(r.GetShard(), done), err
}

func repairOut(shard uint32, done adminapi.Repair) *varvev1.RepairShardResponse {
	out := &varvev1.RepairShardResponse{
		Shard: shard, ManifestRebuilt: done.ManifestRebuilt, StateLost: done.StateLost, GapsGivenUp: done.GapsGivenUp, Rewritten: done.Rewritten,
		StartOffset: uint64(done.Start), NextOffset: uint64(done.Next), Applied: done.Applied, Gaps: each(done.Gaps, offsetRangeOut),
	}
	if done.GivenUp != (adminapi.OffsetRange{}) {
		out.GivenUp = offsetRangeOut(done.GivenUp)
	}
	return out
}

func repairIn(m *varvev1.RepairShardResponse) adminapi.Repair {
	return adminapi.Repair{
		GivenUp: offsetRangeIn(m.GetGivenUp()), Gaps: each(m.GetGaps(), offsetRangeIn), GapsGivenUp: m.GetGapsGivenUp(),
		ManifestRebuilt: m.GetManifestRebuilt(), StateLost: m.GetStateLost(), Rewritten: m.GetRewritten(),
		Start: meta.Offset(m.GetStartOffset()), Next: meta.Offset(m.GetNextOffset()), Applied: m.GetApplied(),
	}
}

func offsetRangeOut(r adminapi.OffsetRange) *varvev1.OffsetRange {
	return &varvev1.OffsetRange{First: uint64(r.First), Next: uint64(r.Next)}
}

func offsetRangeIn(m *varvev1.OffsetRange) adminapi.OffsetRange {
	return adminapi.OffsetRange{First: meta.Offset(m.GetFirst()), Next: meta.Offset(m.GetNext())}
}

func (s *recoveryService) ConfirmClock(ctx context.Context, _ *varvev1.ConfirmClockRequest) (*varvev1.ConfirmClockResponse, error) {
	id, now, err := s.api.Cluster.ConfirmClock(ctx, callerOf(ctx))
	return &varvev1.ConfirmClockResponse{Broker: string(id), Time: timestamppb.New(now)}, err
}
