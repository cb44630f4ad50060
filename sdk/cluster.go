package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// ShardDescription is what a broker, the catalog and the bucket know of a shard.
type ShardDescription = varvev1.DescribeShardResponse

// Abandoned says what an abandon keeps and gives up.
type Abandoned = varvev1.AbandonShardResponse

// DescribeShard tells what is known of a shard; for operators.
func (c *Client) DescribeShard(ctx context.Context, s Shard) (*ShardDescription, error) {
	return operate(ctx, c, "describe "+s.String(), readOnly,
		&varvev1.DescribeShardRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number}, varvev1connect.ClusterServiceClient.DescribeShard)
}

// AbandonShard gives up what only lost copies of a shard hold, on an operator's
// word. lost names the storage id of every member, 32 hex digits each. With dryRun
// it only says what would happen. It is never repeated.
func (c *Client) AbandonShard(ctx context.Context, s Shard, lost []string, dryRun bool) (*Abandoned, error) {
	return operate(ctx, c, "abandon "+s.String(), certain,
		&varvev1.AbandonShardRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number, Lost: lost, DryRun: dryRun}, varvev1connect.ClusterServiceClient.AbandonShard)
}

// MoveShard changes which brokers hold a shard: one more, one less, or one in another's
// place. brokers are all that are to hold it.
func (c *Client) MoveShard(ctx context.Context, s Shard, brokers []string) (*varvev1.MoveShardResponse, error) {
	return operate(ctx, c, "move "+s.String(), always,
		&varvev1.MoveShardRequest{Stream: fullName(s.Stream), Incarnation: optional(s.Incarnation), Shard: s.Number, Brokers: brokers}, varvev1connect.ClusterServiceClient.MoveShard)
}

// What ClusterService tells of, as it is on the wire; for operators.
type (
	// ClusterStatus is what the cluster is.
	ClusterStatus = varvev1.ClusterStatusResponse
	// Broker is a broker as it is registered, and its shards.
	Broker = varvev1.Broker
	// Feature is something that changes what is stored or sent.
	Feature = varvev1.Feature
	// WaitingShards are shards without a leader.
	WaitingShards = varvev1.ListWaitingShardsResponse
	// CatalogMembers are those that hold the catalog.
	CatalogMembers = varvev1.ListCatalogMembersResponse
	// CatalogMember is one of them.
	CatalogMember = varvev1.CatalogMember
)

// operate makes a call of ClusterService.
func operate[Req, Res any](ctx context.Context, c *Client, op string, s safety, r *Req, do func(varvev1connect.ClusterServiceClient, context.Context, *Req) (*Res, error)) (*Res, error) {
	return call(ctx, c, op, s, r, func(e *endpoint, ctx context.Context, r *Req) (*Res, error) { return do(e.cluster, ctx, r) })
}

// ClusterStatus tells what the cluster is and who is missing in it.
func (c *Client) ClusterStatus(ctx context.Context) (*ClusterStatus, error) {
	return operate(ctx, c, "ask for the cluster's status", readOnly, &varvev1.ClusterStatusRequest{}, varvev1connect.ClusterServiceClient.ClusterStatus)
}

// Brokers lists brokers with their shards counted: those named, or all.
func (c *Client) Brokers(ctx context.Context, ids ...string) ([]*Broker, error) {
	r, err := operate(ctx, c, "list brokers", readOnly, &varvev1.ListBrokersRequest{Brokers: ids, CountShards: true}, varvev1connect.ClusterServiceClient.ListBrokers)
	return r.GetBrokers(), err
}

// DrainBroker has a broker hand over what it leads, and after a while what it holds; or,
// with undo, no longer.
func (c *Client) DrainBroker(ctx context.Context, id string, undo bool) (*Broker, error) {
	r, err := operate(ctx, c, "drain broker "+id, always, &varvev1.DrainBrokerRequest{Broker: id, Undo: undo}, varvev1connect.ClusterServiceClient.DrainBroker)
	return r.GetBroker(), err
}

// WaitingShards lists shards that have no leader, at most 1000, and why: all, or those for
// which copies of certain brokers are missing.
func (c *Client) WaitingShards(ctx context.Context, brokers ...string) (*WaitingShards, error) {
	return operate(ctx, c, "list the shards that wait", readOnly, &varvev1.ListWaitingShardsRequest{Brokers: brokers, Limit: 1000}, varvev1connect.ClusterServiceClient.ListWaitingShards)
}

// Features lists what the brokers implement, and what is finalized.
func (c *Client) Features(ctx context.Context) ([]*Feature, error) {
	r, err := operate(ctx, c, "list features", readOnly, &varvev1.ListFeaturesRequest{}, varvev1connect.ClusterServiceClient.ListFeatures)
	return r.GetFeatures(), err
}

// FinalizeFeature makes a feature binding, for good: brokers without it are refused.
func (c *Client) FinalizeFeature(ctx context.Context, name string) error {
	_, err := c.Finalize(ctx, &Finalization{Feature: name})
	return err
}

// Finalization names a feature to finalize, and says whether to skip the snapshot.
type Finalization = varvev1.FinalizeFeatureRequest

// Finalize is like [Client.FinalizeFeature], and returns the snapshot that records the feature in
// the bucket once its state is "kept". The snapshot is nil if none was started, which is no error.
func (c *Client) Finalize(ctx context.Context, f *Finalization) (*Snapshot, error) {
	r, err := operate(ctx, c, "finalize "+f.GetFeature(), always, f, varvev1connect.ClusterServiceClient.FinalizeFeature)
	return r.GetSnapshot(), err
}

// CatalogMembers lists the members that hold the catalog, and how they are.
func (c *Client) CatalogMembers(ctx context.Context) (*CatalogMembers, error) {
	return operate(ctx, c, "list the catalog's members", readOnly, &varvev1.ListCatalogMembersRequest{}, varvev1connect.ClusterServiceClient.ListCatalogMembers)
}

// AddCatalogMember tells the catalog's members of one more, that will be at a URL. It
// returns all.
func (c *Client) AddCatalogMember(ctx context.Context, peer string) ([]*CatalogMember, error) {
	r, err := operate(ctx, c, "add a member of the catalog", certain, &varvev1.AddCatalogMemberRequest{Peer: peer}, varvev1connect.ClusterServiceClient.AddCatalogMember)
	return r.GetMembers(), err
}

// RemoveCatalogMember ends a membership for good, by name or URL; one that is running only
// where running says so, and its broker ends then. It returns those that are left.
func (c *Client) RemoveCatalogMember(ctx context.Context, member string, running bool) ([]*CatalogMember, error) {
	r, err := operate(ctx, c, "remove "+member+" from the catalog", certain, &varvev1.RemoveCatalogMemberRequest{Member: member, Running: running}, varvev1connect.ClusterServiceClient.RemoveCatalogMember)
	return r.GetMembers(), err
}

// Inherit is an operator's word that the cluster from which this one was restored is gone
// for good: what is trimmed of its objects is removed from then on.
func (c *Client) Inherit(ctx context.Context) error {
	_, err := operate(ctx, c, "inherit what was restored", always, &varvev1.InheritRequest{}, varvev1connect.ClusterServiceClient.Inherit)
	return err
}
