package connect

import (
	"context"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

func (s *clusterService) ClusterStatus(ctx context.Context, _ *varvev1.ClusterStatusRequest) (*varvev1.ClusterStatusResponse, error) {
	c, err := s.api.Cluster.Status(ctx, callerOf(ctx))
	return &varvev1.ClusterStatusResponse{
		Cluster: c.ID, Generation: c.Generation, FormatLevel: c.FormatLevel, Controller: string(c.Controller), Features: c.Features,
		Brokers: brokerIDsOut(c.Brokers), Draining: brokerIDsOut(c.Draining), Missing: brokerIDsOut(c.Missing),
	}, err
}

func (s *clusterService) ListBrokers(ctx context.Context, r *varvev1.ListBrokersRequest) (*varvev1.ListBrokersResponse, error) {
	list, err := s.api.Cluster.ListBrokers(ctx, callerOf(ctx), adminapi.ListBrokersRequest{Only: brokerIDsIn(r.GetBrokers()), CountShards: r.GetCountShards()})
	return &varvev1.ListBrokersResponse{Brokers: each(list, brokerOut)}, err
}

func (s *clusterService) DrainBroker(ctx context.Context, r *varvev1.DrainBrokerRequest) (*varvev1.DrainBrokerResponse, error) {
	b, err := s.api.Cluster.DrainBroker(ctx, callerOf(ctx), meta.BrokerID(r.GetBroker()), !r.GetUndo())
	return &varvev1.DrainBrokerResponse{Broker: brokerOut(b)}, err
}

func brokerOut(b adminapi.Broker) *varvev1.Broker {
	out := &varvev1.Broker{Id: string(b.ID)}
	if b.Registered {
		out = &varvev1.Broker{
			Id: string(b.ID), Registered: true, Draining: b.Draining, Controller: b.Controller, Addresses: b.Addresses, Zone: b.Zone,
			Storage: b.Storage.String(), Start: b.Start, Version: b.Version, FormatLevel: uint32(b.Level), Features: b.Features, CapacityBytes: b.Capacity,
		}
	}
	if d := b.Demotion; d != nil {
		out.Demotion = &varvev1.Demotion{Part: d.Part, State: d.State, Detail: d.Detail}
	}
	if c := b.Counts; c != nil {
		out.Leads, out.Holds, out.Stuck = &c.Leads, &c.Holds, &c.Stuck
	}
	return out
}

func (s *clusterService) ListFeatures(ctx context.Context, _ *varvev1.ListFeaturesRequest) (*varvev1.ListFeaturesResponse, error) {
	list, err := s.api.Cluster.ListFeatures(ctx, callerOf(ctx))
	return &varvev1.ListFeaturesResponse{Features: each(list, featureOut)}, err
}

func featureOut(f adminapi.Feature) *varvev1.Feature {
	return &varvev1.Feature{Name: f.Name, Finalized: f.Finalized, Lacking: brokerIDsOut(f.Lacking), Absent: brokerIDsOut(f.Absent)}
}

func (s *clusterService) FinalizeFeature(ctx context.Context, r *varvev1.FinalizeFeatureRequest) (*varvev1.FinalizeFeatureResponse, error) {
	snapshot, err := s.api.Cluster.FinalizeFeature(ctx, callerOf(ctx), adminapi.FinalizeRequest{Feature: r.GetFeature(), SkipSnapshot: r.GetSkipSnapshot()})
	if snapshot == nil {
		return &varvev1.FinalizeFeatureResponse{}, err
	}
	return &varvev1.FinalizeFeatureResponse{Snapshot: snapshotOut(*snapshot)}, err
}

func (s *clusterService) Inherit(ctx context.Context, _ *varvev1.InheritRequest) (*varvev1.InheritResponse, error) {
	return &varvev1.InheritResponse{}, s.api.Cluster.Inherit(ctx, callerOf(ctx))
}
