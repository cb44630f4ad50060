package local

import (
	"context"
	"fmt"
	"slices"

	"github.com/varve-io/varve/infra/testkit/disk"
	"github.com/varve-io/varve/infra/testkit/front"
	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/loadtest/cluster/fault"
	"github.com/varve-io/varve/loadtest/runner/workload"
)

// Inject is [driver.Injector]'s, for a resolved fault of the workload that the system was
// started for. It returns when the brokers that were hit answer again.
func (s *System) Inject(ctx context.Context, f workload.Fault) error {
	var brokers []*cluster.Broker
	for _, n := range f.Nodes {
		brokers = append(brokers, s.Cluster.Brokers[n-1])
	}
	var it fault.Fault
	switch k := f.Kind; {
	case k == workload.Kill:
		it = fault.Kill(brokers...)
	case k == workload.Pause:
		it = fault.Pause(brokers...)
	case k == workload.Partition && !s.setting.RealNetwork:
		it = fault.Partition(s.Cluster.Network, s.linksAround(f.Nodes)...)
	case k == workload.PowerLoss && !s.setting.RealDisks:
		it = fault.PowerLoss(disk.Torn, s.seed+uint64(f.At), brokers...)
	case k == workload.DiskFull && !s.setting.RealDisks:
		it = fault.DiskFull(brokers...)
	case k == workload.ClockJump && !s.setting.RealClocks:
		it = fault.ClockJump(f.By, brokers...)
	case k == workload.StoreGone && s.store != nil:
		it = fault.StoreGone(s.store)
	case k.OfStore() && s.front != nil:
		it = fault.StoreTroubled(s.front, front.Trouble{Delay: f.By, Failing: f.Share})
	default:
		return fmt.Errorf("the cluster was started for a workload without %s", k)
	}
	if err := it.For(ctx, f.For); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*cluster.Patience)
	defer cancel()
	for _, b := range brokers {
		if err := b.Serving(ctx); err != nil {
			return err
		}
	}
	return nil
}

// linksAround lists the links, both ways, between some nodes and the others.
func (s *System) linksAround(nodes []int) (links []fault.Link) {
	for from := range s.Cluster.Brokers {
		for to := range s.Cluster.Brokers {
			if slices.Contains(nodes, from+1) != slices.Contains(nodes, to+1) {
				links = append(links, fault.Link{From: from, To: to})
			}
		}
	}
	return links
}
