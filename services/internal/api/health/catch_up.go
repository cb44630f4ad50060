package health

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
)

// CaughtUp returns nil if the cluster could lose another broker as far as this one is concerned: it is
// ready, and no leader misses one of its replicas. The absence of other brokers does not matter.
func (m *Monitor) CaughtUp(ctx context.Context) error {
	if reasons, _ := m.Readiness(); len(reasons) > 0 {
		return errors.New(reasons[0])
	}
	registered, err := m.opts.Catalog.Brokers().List(ctx)
	if err != nil {
		return errors.New("the broker cannot read the catalog")
	}
	self, _ := m.opts.Broker.Identity()
	return caughtUp(self.Broker, m.gather(ctx, registered))
}

// caughtUp also counts the replicas of a data directory that the broker has lost.
func caughtUp(self meta.BrokerID, brokers map[meta.BrokerID]witness) error {
	own, behind := func(f Fault) bool { return f.Member.Broker == self }, map[meta.ShardID]bool{}
	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		if brokers[name].err != nil {
			return fmt.Errorf("broker %s does not say how far this one has caught up", name)
		}
		for id, s := range brokers[name].report.Shards {
			if slices.ContainsFunc(s.Faulty, own) || slices.ContainsFunc(s.Lagging, own) {
				behind[id] = true
			}
		}
	}
	if len(behind) > 0 {
		return fmt.Errorf("replicas are catching up: %d", len(behind))
	}
	return nil
}
