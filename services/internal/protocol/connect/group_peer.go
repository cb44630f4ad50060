package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of GroupPeerService.

func (s *consumerService) CallGroupShard(ctx context.Context, r *peerpb.CallGroupShardRequest) (*peerpb.CallGroupShardResponse, error) {
	name, err := meta.ParseStreamName(r.GetStream())
	begin := transactionapi.DecodeMarker(r.GetMarker())
	if err != nil || begin == nil && len(r.GetMarker()) > 0 {
		name = meta.StreamName{} // The call is authorized first, and then refused.
	}
	position, err := s.api.Classic.CallShard(ctx, callerOf(ctx), groupapi.GroupShardCall{
		Shard: meta.ShardID{Stream: name, Incarnation: meta.Incarnation(r.GetIncarnation()), Shard: r.GetShard()}, Group: r.GetGroup(), Begin: begin,
		Ticket: groupapi.Ticket{Stamp: stampIn(r.GetStamp()), Sequence: r.GetSequence(), Since: r.GetSince()}, Position: storedPositionIn(r.GetPosition()),
	})
	return &peerpb.CallGroupShardResponse{Position: storedPositionOut(position)}, err
}

// CallGroupShard implements groupapi.Forwarder.
func (f *forwarder) CallGroupShard(ctx context.Context, c groupapi.GroupShardCall) (groupapi.StoredPosition, error) {
	t := c.Ticket
	out, err := f.groupPeer.CallGroupShard(via(ctx, f), &peerpb.CallGroupShardRequest{
		Stream: c.Shard.Stream.String(), Incarnation: uint64(c.Shard.Incarnation), Shard: c.Shard.Shard, Group: c.Group,
		Stamp: stampOut(t.Stamp), Sequence: t.Sequence, Since: t.Since,
		Position: storedPositionOut(c.Position), Marker: markerOut(c.Begin),
	})
	return storedPositionIn(out.GetPosition()), leaderErrorIn(err)
}

func storedPositionIn(m *peerpb.CommittedPosition) groupapi.StoredPosition {
	if m == nil {
		return groupapi.StoredPosition{}
	}
	return groupapi.StoredPosition{Offset: (*meta.Offset)(m.Offset), Metadata: m.GetMetadata(), LeaderEpoch: m.GetLeaderEpoch(), Pending: m.GetPending()}
}

func storedPositionOut(p groupapi.StoredPosition) *peerpb.CommittedPosition {
	return &peerpb.CommittedPosition{Offset: (*uint64)(p.Offset), Metadata: p.Metadata, LeaderEpoch: p.LeaderEpoch, Pending: p.Pending}
}
