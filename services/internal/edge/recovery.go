package edge

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/tiering"
)

// maxGaps bounds the ranges in the response of a repair.
const maxGaps = 100

// recoveryService answers RecoveryService.
type recoveryService struct{ *Server }

// RepairShard repairs a shard here, or has its leader do it.
func (s *recoveryService) RepairShard(ctx context.Context, r *varvev1.RepairShardRequest) (*varvev1.RepairShardResponse, error) {
	out, err := s.repairShard(ctx, r)
	return goOn(ctx, s.Server, varvev1connect.NewRecoveryServiceClient, out, err,
		func(ctx context.Context, c varvev1connect.RecoveryServiceClient) (*varvev1.RepairShardResponse, error) {
			return c.RepairShard(ctx, r)
		})
}

func (s *recoveryService) repairShard(ctx context.Context, r *varvev1.RepairShardRequest) (*varvev1.RepairShardResponse, error) {
	t, id, err := s.locate(ctx, VerbAdmin, r.GetStream(), r.Incarnation, r.GetShard())
	if err != nil {
		return nil, err
	}
	done, err := s.broker.Repair(ctx, id, r.GetApply())
	if err != nil {
		return nil, t.explain(err)
	}
	out := &varvev1.RepairShardResponse{
		Shard: id.Shard, ManifestRebuilt: done.ManifestRebuilt, StateLost: done.StateLost,
		StartOffset: uint64(done.Start), NextOffset: uint64(done.Next), Applied: done.Applied,
	}
	if done.GivenUp != (tiering.OffsetRange{}) {
		out.GivenUp = offsetRangeOut(done.GivenUp)
	}
	for _, gap := range done.Gaps[:min(len(done.Gaps), maxGaps)] {
		out.Gaps = append(out.Gaps, offsetRangeOut(gap))
	}
	return out, nil
}

func offsetRangeOut(r tiering.OffsetRange) *varvev1.OffsetRange {
	return &varvev1.OffsetRange{First: uint64(r.First), Next: uint64(r.Next)}
}

// ConfirmClock confirms this broker's clock.
func (s *recoveryService) ConfirmClock(ctx context.Context, _ *varvev1.ConfirmClockRequest) (*varvev1.ConfirmClockResponse, error) {
	if err := s.admit(ctx, Access{Verb: VerbAdmin}); err != nil {
		return nil, err
	}
	t, err := s.broker.ConfirmClock(ctx)
	if err != nil {
		return nil, err
	}
	self, _ := s.broker.Identity()
	return &varvev1.ConfirmClockResponse{Broker: string(self.Broker), Time: timestamppb.New(t)}, nil
}
