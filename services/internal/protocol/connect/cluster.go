package connect

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

// clusterService serves ClusterService.
type clusterService struct{ *Server }

func (s *clusterService) DescribeShard(ctx context.Context, r *varvev1.DescribeShardRequest) (*varvev1.DescribeShardResponse, error) {
	d, err := s.api.Shards.Describe(ctx, callerOf(ctx), shardRefIn(r, r.Incarnation))
	if err != nil {
		return nil, err
	}
	out := &varvev1.DescribeShardResponse{
		Incarnation: uint64(d.Incarnation), State: string(d.Row.State), Lineage: uint64(d.Row.Lineage), Epoch: uint64(d.Row.Epoch),
		Members: each(d.Row.Members, memberOut), Missing: each(d.Missing, faultOut),
	}
	if d.Leader != nil {
		out.Leader = memberOut(*d.Leader)
	}
	if d.Held {
		c := d.Copy
		out.Copy = &varvev1.ShardCopy{
			Member: memberOut(d.Self), Role: c.Role.String(), Stranger: c.Stranger, Waiting: c.Waiting, Lineage: uint64(c.Lineage), LastEpoch: uint64(c.LastEpoch),
			FirstLsn: uint64(c.Start), LastLsn: uint64(c.Last), CommittedLsn: uint64(c.Commit), ArchivedEnd: uint64(c.ArchivedEnd),
			StartOffset: uint64(c.StartOffset), Tail: uint64(c.Committed), NextOffset: uint64(c.Next), Producers: uint32(c.Producers),
		}
		if d.Alarm != nil {
			out.Copy.Alarm = d.Alarm.Error()
		}
	}
	if m := d.Archive; m != nil {
		segments, bytes := m.Count()
		out.Archive = &varvev1.ShardArchive{
			EndLsn: uint64(m.ArchivedEnd), StartOffset: uint64(m.StartOffset), NextOffset: uint64(m.NextOffset),
			Manifest: m.StoredKey(), Segments: segments, Bytes: bytes,
		}
		for _, r := range m.Packed {
			out.Archive.PackedRecords += uint64(max(r.Next, m.StartOffset) - max(r.First, m.StartOffset))
		}
	}
	return out, nil
}

func (s *clusterService) AbandonShard(ctx context.Context, r *varvev1.AbandonShardRequest) (*varvev1.AbandonShardResponse, error) {
	a, err := s.api.Shards.Abandon(ctx, callerOf(ctx), adminapi.AbandonRequest{ShardRef: shardRefIn(r, r.Incarnation), Lost: r.GetLost(), DryRun: r.GetDryRun()})
	return &varvev1.AbandonShardResponse{
		OldLineage: uint64(a.Old), Lineage: uint64(a.New), Source: string(a.Source),
		KeptLsn: uint64(a.KeptLSN), NextOffset: uint64(a.Next), CommittedLsn: uint64(a.Committed), GivenUp: each(a.GivenUp, memberOut),
		MayTearTransactions: a.MayTear,
	}, err
}

func (s *clusterService) MoveShard(ctx context.Context, r *varvev1.MoveShardRequest) (*varvev1.MoveShardResponse, error) {
	members, err := s.api.Shards.Move(ctx, callerOf(ctx), adminapi.MoveRequest{ShardRef: shardRefIn(r, r.Incarnation), Brokers: brokerIDsIn(r.GetBrokers())})
	return &varvev1.MoveShardResponse{Members: each(members, memberOut)}, err
}

func (s *clusterService) ListWaitingShards(ctx context.Context, r *varvev1.ListWaitingShardsRequest) (*varvev1.ListWaitingShardsResponse, error) {
	shards, more, err := s.api.Shards.ListWaiting(ctx, callerOf(ctx), adminapi.WaitingRequest{Limit: r.GetLimit(), Brokers: brokerIDsIn(r.GetBrokers()), Own: r.GetOwn()})
	return &varvev1.ListWaitingShardsResponse{Shards: each(shards, waitingShardOut), More: more}, err
}

func waitingShardOut(w adminapi.WaitingShard) *varvev1.WaitingShard {
	return &varvev1.WaitingShard{
		Stream: w.ID.Stream.String(), Incarnation: uint64(w.ID.Incarnation), Shard: w.ID.Shard, Quorum: w.Quorum, Missing: each(w.Missing, faultOut),
	}
}
