package node

import (
	"context"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api/health"
	"github.com/varve-io/varve/services/internal/cluster/load"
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

// loadOf returns a broker's load. It does not call this broker, which may not reach its own address.
func (n *Node) loadOf(ctx context.Context, of catalog.BrokerRow) (load.Report, error) {
	if self, _ := n.Broker.Identity(); of.ID == self.Broker {
		return n.Broker.Load(), nil
	}
	return n.opts.transport.Load(ctx, of)
}
