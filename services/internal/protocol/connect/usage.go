package connect

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/adminapi"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// usageService answers UsageService.
type usageService struct{ *Server }

func (s *usageService) GetBucketRequests(ctx context.Context, r *varvev1.GetBucketRequestsRequest) (*varvev1.GetBucketRequestsResponse, error) {
	list, err := s.api.Usage.Requests(ctx, callerOf(ctx), r.GetLocal())
	if err != nil {
		return nil, err
	}
	return &varvev1.GetBucketRequestsResponse{Brokers: each(list, bucketRequestsOut)}, nil
}

func (s *usageService) MeasureBucket(ctx context.Context, r *varvev1.MeasureBucketRequest) (*varvev1.MeasureBucketResponse, error) {
	folders, next, err := s.api.Usage.Measure(ctx, callerOf(ctx), r.GetPageToken())
	if err != nil {
		return nil, err
	}
	return &varvev1.MeasureBucketResponse{NextPageToken: next, Folders: each(folders, func(f adminapi.BucketFolder) *varvev1.BucketFolder {
		return &varvev1.BucketFolder{Name: f.Name, Objects: f.Objects, Bytes: f.Bytes}
	})}, nil
}

// BucketRequests implements facade.Peers.
func (p *Peers) BucketRequests(ctx context.Context, hop api.Hop) (adminapi.BucketRequests, adminapi.Traffic, error) {
	r, err := p.usage.GetBucketRequests(via(ctx, p.forwarder(peer.Call, hop)), &varvev1.GetBucketRequestsRequest{Local: true})
	switch {
	case err != nil:
		return adminapi.BucketRequests{}, adminapi.Traffic{}, err
	case len(r.GetBrokers()) != 1:
		return adminapi.BucketRequests{}, adminapi.Traffic{}, fmt.Errorf("it returned %d results, want 1", len(r.GetBrokers()))
	}
	m := r.GetBrokers()[0]
	t := m.GetTraffic()
	traffic := adminapi.Traffic{
		Zone: t.GetZone(), Replicated: t.GetReplicatedBytes(), Appended: t.GetAppendedBytes(),
		SentFar: t.GetSentFarBytes(), SentUnknown: t.GetSentUnknownBytes(),
	}
	return adminapi.BucketRequests{
		Start: m.GetStartTime().AsTime(), Period: m.GetPeriod().AsDuration(),
		Puts: m.GetPuts(), Gets: m.GetGets(), Heads: m.GetHeads(), Lists: m.GetLists(), Deletes: m.GetDeletes(),
		ReadBytes: m.GetReadBytes(), WrittenBytes: m.GetWrittenBytes(),
	}, traffic, nil
}

func bucketRequestsOut(r adminapi.BrokerRequests) *varvev1.BucketRequests {
	if r.Unknown != "" {
		return &varvev1.BucketRequests{Broker: r.Broker, UnknownReason: r.Unknown}
	}
	return &varvev1.BucketRequests{
		Broker: r.Broker, StartTime: timestamppb.New(r.Start), Period: durationpb.New(r.Period),
		Puts: r.Puts, Gets: r.Gets, Heads: r.Heads, Lists: r.Lists, Deletes: r.Deletes,
		ReadBytes: r.ReadBytes, WrittenBytes: r.WrittenBytes,
		Traffic: &varvev1.ZoneTraffic{
			Zone: r.Traffic.Zone, ReplicatedBytes: r.Traffic.Replicated, AppendedBytes: r.Traffic.Appended,
			SentFarBytes: r.Traffic.SentFar, SentUnknownBytes: r.Traffic.SentUnknown,
		},
	}
}
