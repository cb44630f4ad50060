package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/groupapi"
)

// groupService serves GroupService.
type groupService struct{ *Server }

func (s *groupService) CommitPositions(ctx context.Context, r *varvev1.CommitPositionsRequest) (*varvev1.CommitPositionsResponse, error) {
	positions, err := s.api.Groups.CommitPositions(ctx, callerOf(ctx), groupapi.CommitRequest{
		Stream: streamRefIn(r, r.Incarnation), Group: r.GetGroup(), Rewind: r.GetRewind(), Commits: each(r.GetCommits(), commitIn),
		Confirm: r.GetConfirm(),
	})
	return &varvev1.CommitPositionsResponse{Positions: each(positions, positionOut)}, err
}

func (s *groupService) ListPositions(ctx context.Context, r *varvev1.ListPositionsRequest) (*varvev1.ListPositionsResponse, error) {
	positions, err := s.api.Groups.ListPositions(ctx, callerOf(ctx), groupapi.PositionsRequest{ShardRef: shardRefIn(r, r.Incarnation), Group: r.Group})
	return &varvev1.ListPositionsResponse{Positions: each(positions, positionOut)}, err
}

func commitIn(m *varvev1.PositionCommit) groupapi.Commit {
	c := groupapi.Commit{Shard: m.GetShard(), Forget: m.GetForget(), Expected: (*meta.Offset)(m.Expected), Lineage: meta.Lineage(m.GetLineage())}
	if p, ok := m.GetPosition().(*varvev1.PositionCommit_Offset); ok {
		c.Offset = new(meta.Offset(p.Offset))
	}
	return c
}

func commitOut(c groupapi.Commit) *varvev1.PositionCommit {
	m := &varvev1.PositionCommit{Shard: c.Shard, Expected: (*uint64)(c.Expected), Position: &varvev1.PositionCommit_Forget{Forget: c.Forget}}
	if c.Offset != nil {
		m.Position = &varvev1.PositionCommit_Offset{Offset: uint64(*c.Offset)}
	}
	if c.Lineage != 0 {
		m.Lineage = new(uint64(c.Lineage))
	}
	return m
}

func positionOut(p groupapi.Position) *varvev1.GroupPosition {
	return &varvev1.GroupPosition{
		Group: p.Group, Shard: p.Shard, Offset: uint64(p.Offset), CommitTime: timeOut(p.CommitTime), QueueBacklog: p.Backlog,
		BeyondTail: p.BeyondTail, HiddenAtTail: uint64(p.Hidden),
		StartOffset: uint64(p.Start), Tail: uint64(p.Tail), Trimmed: p.Trimmed, Incarnation: uint64(p.Incarnation), Lineage: uint64(p.Lineage),
	}
}

func positionIn(m *varvev1.GroupPosition) groupapi.Position {
	return groupapi.Position{
		Group: m.GetGroup(), Shard: m.GetShard(), Offset: meta.Offset(m.GetOffset()), CommitTime: timeIn(m.GetCommitTime()),
		Start: meta.Offset(m.GetStartOffset()), Tail: meta.Offset(m.GetTail()), Trimmed: m.GetTrimmed(), Backlog: m.QueueBacklog,
		BeyondTail: m.GetBeyondTail(), Hidden: meta.Offset(m.GetHiddenAtTail()),
		Incarnation: meta.Incarnation(m.GetIncarnation()), Lineage: meta.Lineage(m.GetLineage()),
	}
}
