package sdk

import (
	"context"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// ClusterHealth counts the offline, under-replicated and unarchivable shards of a cluster,
// and names up to 100 of them.
type ClusterHealth = varvev1.GetClusterHealthResponse

// ClusterHealth asks a broker for the health of its cluster.
func (c *Client) ClusterHealth(ctx context.Context) (*ClusterHealth, error) {
	return call(ctx, c, "get the cluster's health", readOnly, &varvev1.GetClusterHealthRequest{},
		func(e *endpoint, ctx context.Context, r *varvev1.GetClusterHealthRequest) (*ClusterHealth, error) {
			return e.health.GetClusterHealth(ctx, r)
		})
}
