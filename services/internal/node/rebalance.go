package node

import (
	"context"

	"github.com/varve-io/varve/services/internal/cluster/health"
)

// rebalancing returns the work that this broker has left as the controller.
func (n *Node) rebalancing() health.Rebalancing { return health.Rebalancing(n.progress.Current()) }

// unhealthy implements [Transport.Unhealthy]. The controller may call it before the monitor exists.
func (s *server) unhealthy(ctx context.Context) (string, error) {
	monitor := s.monitor.Load()
	if monitor == nil {
		return "the controller is starting", nil
	}
	c, err := monitor.Cluster(ctx, 0)
	return c.Summary(), err
}
