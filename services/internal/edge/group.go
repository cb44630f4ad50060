package edge

import (
	"context"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/broker"
)

// groups answers GroupService. What another broker leads goes on to it, shard by shard.
type groups struct{ *Server }

// CommitPositions says how far a group has read.
func (g *groups) CommitPositions(ctx context.Context, r *varvev1.CommitPositionsRequest) (*varvev1.CommitPositionsResponse, error) {
	info, _ := connect.CallInfoForHandlerContext(ctx)
	t, err := g.find(ctx, info.RequestHeader(), VerbRead, r.GetStream(), r.Incarnation)
	if err != nil {
		return nil, err
	}
	if n := len(r.GetCommits()); n == 0 || n > int(t.Shards) {
		return nil, meta.Invalidf("%d positions to commit: stream %s takes 1 to %d, one for each shard", n, t.Name, t.Shards)
	}
	commits := make([]broker.Commit, len(r.GetCommits()))
	for i, c := range r.GetCommits() { // all are looked at before any is carried out
		if _, err := t.shard(c.GetShard()); err != nil {
			return nil, err
		}
		if commits[i], err = commitOf(r, c); err != nil {
			return nil, err
		}
	}
	out := &varvev1.CommitPositionsResponse{}
	for i, c := range r.GetCommits() {
		one, err := g.commit(ctx, t, c.GetShard(), commits[i])
		one, err = goOn(ctx, g.Server, varvev1connect.NewGroupServiceClient, one, err, func(ctx context.Context, leader varvev1connect.GroupServiceClient) (*varvev1.CommitPositionsResponse, error) {
			return leader.CommitPositions(ctx, &varvev1.CommitPositionsRequest{
				Stream: r.GetStream(), Incarnation: r.Incarnation, Group: r.GetGroup(), Rewind: r.GetRewind(), Commits: []*varvev1.PositionCommit{c},
			})
		})
		if err != nil && i > 0 {
			err = &unanswered{err} // those before it are committed
		}
		if err != nil {
			return nil, err
		}
		out.Positions = append(out.Positions, one.GetPositions()...)
	}
	return out, nil
}

// commitOf checks the shape of one commit.
func commitOf(r *varvev1.CommitPositionsRequest, c *varvev1.PositionCommit) (broker.Commit, error) {
	out := broker.Commit{Group: r.GetGroup(), Rewind: r.GetRewind(), Expected: offset(c.Expected), Lineage: meta.Lineage(c.GetLineage())}
	if err := meta.ValidateGroup(out.Group); err != nil {
		return out, err
	}
	switch p := c.GetPosition().(type) {
	case *varvev1.PositionCommit_Offset:
		var err error
		out.Offset, err = offsetIn(p.Offset)
		return out, err
	case *varvev1.PositionCommit_Forget:
		out.Forget = p.Forget
	}
	if !out.Forget {
		return out, meta.Invalidf("shard %d: say an offset, or that the position is to be forgotten", c.GetShard())
	}
	return out, nil
}

func (g *groups) commit(ctx context.Context, t target, shard uint32, c broker.Commit) (*varvev1.CommitPositionsResponse, error) {
	id := t.Shard(shard)
	p, err := g.broker.Commit(ctx, id, c)
	if err != nil && c.Lineage != 0 && p.Lineage != 0 && p.Lineage != c.Lineage {
		err = g.withCut(ctx, id, &rewoundError{asked: c.Lineage, lineage: p.Lineage})
	}
	if err != nil {
		return nil, g.explainCommand(t, err)
	}
	return &varvev1.CommitPositionsResponse{Positions: groupPositions(id, p)}, nil
}

// ListPositions tells how far groups have read a shard.
func (g *groups) ListPositions(ctx context.Context, r *varvev1.ListPositionsRequest) (*varvev1.ListPositionsResponse, error) {
	out, err := g.list(ctx, r)
	if g.outdated(r.Incarnation, err) {
		out, err = g.list(ctx, r)
	}
	return goOn(ctx, g.Server, varvev1connect.NewGroupServiceClient, out, err, func(ctx context.Context, leader varvev1connect.GroupServiceClient) (*varvev1.ListPositionsResponse, error) {
		return leader.ListPositions(ctx, r)
	})
}

func (g *groups) list(ctx context.Context, r *varvev1.ListPositionsRequest) (*varvev1.ListPositionsResponse, error) {
	t, id, err := g.locate(ctx, VerbRead, r.GetStream(), r.Incarnation, r.GetShard())
	if err == nil && r.Group != nil {
		err = meta.ValidateGroup(r.GetGroup())
	}
	if err != nil {
		return nil, err
	}
	p, err := g.broker.Positions(ctx, id, r.GetGroup())
	if err != nil {
		return nil, t.explain(err)
	}
	return &varvev1.ListPositionsResponse{Positions: groupPositions(id, p)}, nil
}

func groupPositions(id meta.ShardID, p broker.Positions) []*varvev1.GroupPosition {
	out := make([]*varvev1.GroupPosition, len(p.Groups))
	for i, g := range p.Groups {
		out[i] = &varvev1.GroupPosition{
			Group: g.Group, Shard: id.Shard, Offset: uint64(g.Offset), CommitTime: stamp(g.Time),
			StartOffset: uint64(p.Start), Tail: uint64(p.Tail), Trimmed: uint64(max(p.Start, g.Offset) - g.Offset),
			Incarnation: uint64(id.Incarnation), Lineage: uint64(p.Lineage),
		}
	}
	return out
}
