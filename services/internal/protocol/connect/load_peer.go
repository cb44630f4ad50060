package connect

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/load"
	"github.com/varve-io/varve/services/internal/cluster/peer"
	"github.com/varve-io/varve/services/internal/cluster/peerpb"
)

// This file has both ends of LoadPeerService.

func (s *statsService) GetShardLoad(ctx context.Context, _ *peerpb.GetShardLoadRequest) (*peerpb.GetShardLoadResponse, error) {
	report, err := s.api.Stats.Load(ctx, callerOf(ctx))
	if err != nil {
		return nil, err
	}
	return &peerpb.GetShardLoadResponse{AppendedBytes: report.Appended, Shards: each(report.Shards, shardLoadOut)}, nil
}

func shardLoadOut(s load.Shard) *peerpb.ShardLoad {
	return &peerpb.ShardLoad{Shard: shardNameOut(s.ID), BytesPerSecond: s.Rate, MeasuredFor: durationpb.New(s.MeasuredFor)}
}

// Load asks a broker for its load.
func (p *Peers) Load(ctx context.Context, of api.Registration) (load.Report, error) {
	to := p.dialer.Client(peer.Call, of.ID, of.Addresses...).AsBroker()
	r, err := p.loadPeer.GetShardLoad(via(ctx, to), &peerpb.GetShardLoadRequest{})
	if err != nil {
		return load.Report{}, fmt.Errorf("calling %s: %w", to.Address(), err)
	}
	report := load.Report{Appended: r.GetAppendedBytes()}
	for _, s := range r.GetShards() {
		id, err := shardIDIn(s.GetShard())
		if err != nil {
			continue // This version does not know the kind of name.
		}
		report.Shards = append(report.Shards, load.Shard{ID: id, Rate: s.GetBytesPerSecond(), MeasuredFor: s.GetMeasuredFor().AsDuration()})
	}
	return report, nil
}
