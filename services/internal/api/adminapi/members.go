package adminapi

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// CatalogMember is one of the servers that replicate the catalog.
type CatalogMember = catalog.Keeper

// CatalogMembers lists and changes the members of the catalog.
type CatalogMembers interface {
	Members(ctx context.Context) ([]CatalogMember, error)
	AddMember(ctx context.Context, peer string) error
	RemoveMember(ctx context.Context, name string, running bool) error
}

// Membership is the members of the catalog and how many failures they tolerate.
type Membership struct {
	Members []CatalogMember
	Spare   int  // The number of members that can fail before the catalog stops.
	Stopped bool // Too few members are running.
}

// ListCatalogMembers returns the members of the catalog.
func (s Cluster) ListCatalogMembers(ctx context.Context, by api.Caller) (Membership, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return Membership{}, err
	}
	members, err := s.opts.CatalogMembers.Members(ctx)
	spare, runs := catalog.Spare(members)
	return Membership{Members: members, Spare: spare, Stopped: !runs}, err
}

// AddCatalogMember announces a new member at a peer address and returns all members.
func (s Cluster) AddCatalogMember(ctx context.Context, by api.Caller, peer string) ([]CatalogMember, error) {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return nil, err
	}
	if err := s.opts.CatalogMembers.AddMember(ctx, peer); err != nil {
		return nil, err
	}
	access.Changes(ctx, peer)
	s.core.Logger.Info("added a catalog member, which can now join", "at", peer)
	return s.opts.CatalogMembers.Members(ctx)
}

// RemoveCatalogMember removes a member and returns the remaining ones. A member that still runs
// is removed only if running is true.
func (s Cluster) RemoveCatalogMember(ctx context.Context, by api.Caller, name string, running bool) ([]CatalogMember, error) {
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return nil, err
	}
	if name == "" {
		return nil, meta.Invalidf("no member is named: give the name of the catalog member to remove")
	}
	if err := s.opts.CatalogMembers.RemoveMember(ctx, name, running); err != nil {
		return nil, err
	}
	access.Changes(ctx, name)
	s.core.Logger.Info("removed a catalog member", "member", name)
	return s.opts.CatalogMembers.Members(ctx)
}
