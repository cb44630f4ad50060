package node

import (
	"context"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/cluster/control"
	"github.com/varve-io/varve/services/internal/cluster/peer"
)

// clusterOptions says how the broker works with other brokers. The controller starts once opened
// is closed, because it uses n.Broker.
func (n *Node) clusterOptions(opened <-chan struct{}) broker.Cluster {
	cfg, t := n.opts.Config, n.opts.transport
	ranking := control.Ranking{Monitor: n.fitness}
	return broker.Cluster{
		Zone: cfg.Zone, Copies: cfg.Copies, Lease: cfg.Catalog.Lease,
		Place: ranking.Place, Successor: ranking.Successor, Fitness: n.fitness, Survey: t.Survey, Capture: t.Capture,
		Connect:    func(self peer.Identity, h peer.Handler) broker.Network { return t.Connect(self, h, n.Group) },
		PlaceAmong: ranking.PlaceAmong,
		Duty: func(ctx context.Context, s *catalog.Session) error {
			select {
			case <-opened:
				return n.runController(ctx, s, ranking)
			case <-ctx.Done():
				return nil
			}
		},
	}
}

// runController takes part in the election of the cluster's controller until ctx ends.
func (n *Node) runController(ctx context.Context, s *catalog.Session, ranking control.Ranking) error {
	cfg := n.opts.Config
	o := control.Options{
		Catalog: n.Backend.Catalog, Session: s, Logger: n.opts.Logger, CurrentCopies: n.Broker.ConfiguredReplicas, MinCopies: n.Broker.MinReplicas,
		Mover: n.opts.transport.Mover, Fitness: ranking, DrainAfter: cfg.Test.DrainAfter, Now: n.opts.Now,
		RebalanceRate: cfg.RebalanceRate, Unhealthy: n.opts.transport.Unhealthy, Progress: n.progress, Census: n.Broker.Census(),
	}
	if n.opts.transport.Load != nil {
		o.Load = n.loadOf
	}
	if cfg.SnapshotEvery > 0 {
		o.Schedule = &control.Schedule{Every: cfg.SnapshotEvery, Keep: cfg.SnapshotKeep, Take: n.takeSnapshot, Drop: n.Broker.Snapshots().Drop}
	}
	return control.New(o).Run(ctx)
}

// takeSnapshot starts a scheduled snapshot.
func (n *Node) takeSnapshot(ctx context.Context) error {
	// A jump of the clock makes a snapshot look due, and that would push out the oldest one early.
	since, doubted := n.Broker.Clock().DoubtedFor()
	if doubted && since < n.opts.Config.SnapshotEvery && !n.isSnapshotDueByRunningTime(ctx) {
		return nil
	}
	_, err := n.Broker.Snapshots().Take(ctx, true)
	return err
}

// isSnapshotDueByRunningTime lets a broker that is stopped every day take snapshots.
func (n *Node) isSnapshotDueByRunningTime(ctx context.Context) bool {
	every := n.opts.Config.SnapshotEvery
	now, doubt := n.Broker.Clock().TimeForAge(every)
	if doubt != nil {
		return false
	}
	rows, err := n.Backend.Catalog.Snapshots().List(ctx)
	if err != nil {
		return false
	}
	return len(rows) == 0 || now.Time().Sub(rows[len(rows)-1].Created.Time()) >= every
}
