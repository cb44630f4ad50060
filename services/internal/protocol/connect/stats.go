package connect

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// statsService answers StatsService and LoadPeerService.
type statsService struct{ *Server }

func (s *statsService) GetStreamStats(ctx context.Context, r *varvev1.GetStreamStatsRequest) (*varvev1.GetStreamStatsResponse, error) {
	st, err := s.api.Stats.Get(ctx, callerOf(ctx), r.GetStream())
	if err != nil {
		return nil, err
	}
	out := streamStatsOut(st)
	out.Shards = each(st.Shards, shardStatsOut)
	out.Holds = st.Holds
	for n, shard := range out.Shards {
		shard.Shard = uint32(n)
	}
	return &varvev1.GetStreamStatsResponse{Stats: out}, nil
}

func (s *statsService) ListStreamStats(ctx context.Context, r *varvev1.ListStreamStatsRequest) (*varvev1.ListStreamStatsResponse, error) {
	list, next, err := s.api.Stats.List(ctx, callerOf(ctx), streamapi.ListStreamsRequest{
		Namespace: r.GetNamespace(), ListRequest: api.ListRequest{Prefix: r.GetPrefix(), PageToken: r.GetPageToken(), PageSize: r.GetPageSize()},
	}, r.GetContains())
	if err != nil {
		return nil, err
	}
	return &varvev1.ListStreamStatsResponse{Streams: each(list, streamStatsOut), NextPageToken: next}, nil
}

func (s *statsService) MeasureRates(ctx context.Context, r *varvev1.MeasureRatesRequest) (*varvev1.MeasureRatesResponse, error) {
	rates, err := s.api.Stats.Rates(ctx, callerOf(ctx), adminapi.RatesRequest{Period: r.GetPeriod().AsDuration(), Limit: r.GetLimit(), Local: r.GetLocal()})
	if err != nil {
		return nil, err
	}
	return &varvev1.MeasureRatesResponse{Streams: each(rates.Streams, rateOut), Brokers: each(rates.Brokers, rateOut), Latency: latencyOut(rates.Latency)}, nil
}

func (s *statsService) GetReplicaStats(ctx context.Context, r *varvev1.GetReplicaStatsRequest) (*varvev1.GetReplicaStatsResponse, error) {
	ids := make([]meta.ShardID, len(r.GetShards()))
	for i, name := range r.GetShards() {
		var err error
		if ids[i], err = shardIDIn(name); err != nil {
			return nil, err
		}
	}
	list, err := s.api.Stats.Replicas(ctx, callerOf(ctx), ids)
	if err != nil {
		return nil, err
	}
	out := each(list, shardStatsOut)
	for i, shard := range out {
		shard.Shard = ids[i].Shard
	}
	return &varvev1.GetReplicaStatsResponse{Shards: out}, nil
}

// ReplicaStats implements facade.Peers.
func (p *Peers) ReplicaStats(ctx context.Context, hop api.Hop, shards []meta.ShardID) ([]adminapi.ShardStats, error) {
	r, err := p.stats.GetReplicaStats(via(ctx, p.forwarder(peer.Call, hop)), &varvev1.GetReplicaStatsRequest{Shards: each(shards, shardNameOut)})
	return each(r.GetShards(), shardStatsIn), err
}

// LocalRates implements facade.Peers.
func (p *Peers) LocalRates(ctx context.Context, hop api.Hop, period time.Duration) (adminapi.Rates, error) {
	const most = 1000
	r, err := p.stats.MeasureRates(via(ctx, p.forwarder(peer.Call, hop)), &varvev1.MeasureRatesRequest{Period: durationpb.New(period), Limit: most, Local: true})
	return adminapi.Rates{Streams: each(r.GetStreams(), rateIn), Brokers: each(r.GetBrokers(), rateIn), Latency: latencyIn(r.GetLatency())}, err
}

func streamStatsOut(s adminapi.StreamStats) *varvev1.StreamStats {
	return &varvev1.StreamStats{Stream: streamOut(s.Stream), Contents: shardStatsOut(s.Total()).GetContents()}
}

func shardStatsOut(s adminapi.ShardStats) *varvev1.ShardStats {
	out := &varvev1.ShardStats{Contents: &varvev1.Contents{UnknownReason: s.Unknown}, Hibernating: s.Hibernating}
	if s.HasOffsets {
		out.FirstOffset, out.NextOffset = proto.Uint64(uint64(s.First)), proto.Uint64(uint64(s.Next))
		out.Contents.Records = proto.Uint64(uint64(s.Next - s.First))
	}
	if s.HasBytes {
		out.Contents.Bytes = proto.Uint64(s.Bytes)
	}
	if s.LastAppend != 0 {
		out.Contents.LastAppendTime = timeOut(s.LastAppend)
	}
	return out
}

func shardStatsIn(m *varvev1.ShardStats) adminapi.ShardStats {
	c := m.GetContents()
	out := adminapi.ShardStats{
		First: meta.Offset(m.GetFirstOffset()), Next: meta.Offset(m.GetNextOffset()), HasOffsets: m.NextOffset != nil,
		Bytes: c.GetBytes(), HasBytes: c != nil && c.Bytes != nil, Hibernating: m.GetHibernating(), Unknown: c.GetUnknownReason(),
	}
	if t := c.GetLastAppendTime(); t != nil {
		out.LastAppend = meta.MicrosOf(t.AsTime())
	}
	return out
}

func rateOut(r adminapi.NamedRate) *varvev1.Rate {
	if r.Unknown != "" {
		return &varvev1.Rate{Name: r.Name, UnknownReason: r.Unknown}
	}
	out := &varvev1.Rate{Name: r.Name, RecordsPerSecond: &r.Records, BytesPerSecond: &r.Bytes}
	if l := r.Load; l != nil {
		out.Load = &varvev1.BrokerLoad{ReadBytesPerSecond: l.ReadBytes, LogUsedBytes: l.LogUsed, LogLimitBytes: l.LogLimit, DiskFreeBytes: l.DiskFree}
	}
	return out
}

func rateIn(m *varvev1.Rate) adminapi.NamedRate {
	out := adminapi.NamedRate{Name: m.GetName(), Records: m.GetRecordsPerSecond(), Bytes: m.GetBytesPerSecond(), Unknown: m.GetUnknownReason()}
	if l := m.GetLoad(); l != nil {
		out.Load = &adminapi.BrokerLoad{ReadBytes: l.GetReadBytesPerSecond(), LogUsed: l.GetLogUsedBytes(), LogLimit: l.GetLogLimitBytes(), DiskFree: l.DiskFreeBytes}
	}
	return out
}

func latencyOut(l adminapi.Latencies) []*varvev1.LatencyRange {
	return each(slices.Sorted(maps.Keys(l)), func(bound time.Duration) *varvev1.LatencyRange {
		return &varvev1.LatencyRange{Max: durationpb.New(bound), Batches: l[bound]}
	})
}

func latencyIn(ranges []*varvev1.LatencyRange) adminapi.Latencies {
	out := adminapi.Latencies{}
	for _, r := range ranges {
		out[r.GetMax().AsDuration()] += r.GetBatches()
	}
	return out
}
