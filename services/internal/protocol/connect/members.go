package connect

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/adminapi"
)

func (s *clusterService) ListCatalogMembers(ctx context.Context, _ *varvev1.ListCatalogMembersRequest) (*varvev1.ListCatalogMembersResponse, error) {
	m, err := s.api.Cluster.ListCatalogMembers(ctx, callerOf(ctx))
	return &varvev1.ListCatalogMembersResponse{Members: each(m.Members, catalogMemberOut), Spare: uint32(m.Spare), Stopped: m.Stopped}, err
}

func (s *clusterService) AddCatalogMember(ctx context.Context, r *varvev1.AddCatalogMemberRequest) (*varvev1.AddCatalogMemberResponse, error) {
	members, err := s.api.Cluster.AddCatalogMember(ctx, callerOf(ctx), r.GetPeer())
	return &varvev1.AddCatalogMemberResponse{Members: each(members, catalogMemberOut)}, err
}

func (s *clusterService) RemoveCatalogMember(ctx context.Context, r *varvev1.RemoveCatalogMemberRequest) (*varvev1.RemoveCatalogMemberResponse, error) {
	members, err := s.api.Cluster.RemoveCatalogMember(ctx, callerOf(ctx), r.GetMember(), r.GetRunning())
	return &varvev1.RemoveCatalogMemberResponse{Members: each(members, catalogMemberOut)}, err
}

func catalogMemberOut(m adminapi.CatalogMember) *varvev1.CatalogMember {
	return &varvev1.CatalogMember{Name: m.Name, Peer: m.Peer, Client: m.Client, Joining: m.Joining, Leader: m.Leader, Bytes: m.Bytes, Trouble: m.Trouble}
}
