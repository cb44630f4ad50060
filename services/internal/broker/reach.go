package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Prober finds registered brokers whose port does not answer.
type Prober interface {
	// Run probes the registered brokers until ctx ends.
	Run(ctx context.Context, registered func() []catalog.BrokerRow)
	// Unresponsive reports whether a broker's port has stopped answering.
	Unresponsive(id meta.BrokerID) bool
}

// isolatedAfter is for how many checks, one a second, a registered broker must be without a
// connection before a leader gives up a shard on that account. It is longer than a lease, so
// that a broker that has died is not taken for one that this broker is cut off from.
const isolatedAfter = int(leaseTime/time.Second) + 2

// Unresponsive reports whether a registered broker's port has stopped answering, as seen from
// this broker.
func (b *Broker) Unresponsive(id meta.BrokerID) bool {
	return b.opts.Cluster != nil && b.opts.Cluster.Prober != nil && b.opts.Cluster.Prober.Unresponsive(id)
}

// reachesMajority reports whether this broker has a connection to a majority of a shard's
// members. It counts itself if it is one.
func (b *Broker) reachesMajority(row catalog.ShardRow) bool {
	n := 0
	for _, m := range row.Members {
		if m.Broker == b.self.Broker || b.network.Reaches(m.Broker) {
			n++
		}
	}
	return n > len(row.Members)/2
}

// watchReach hands over the shards that this broker cannot serve because it is cut off from
// their other members while it still reaches the catalog. Its clients would wait for ever.
func (b *Broker) watchReach(ctx context.Context) error {
	if p := b.opts.Cluster.Prober; p != nil {
		b.opts.Group.Go("prober", func(ctx context.Context) error {
			p.Run(ctx, b.near.all)
			return nil
		})
	}
	var away map[meta.BrokerID]int // checks in a row without a connection
	for pause(ctx, time.Second); ctx.Err() == nil; pause(ctx, time.Second) {
		before, lost := away, map[meta.BrokerID]bool{}
		away = map[meta.BrokerID]int{}
		for _, row := range b.near.all() {
			switch {
			case row.ID == b.self.Broker:
			case !b.network.Reaches(row.ID):
				if away[row.ID] = before[row.ID] + 1; away[row.ID] >= isolatedAfter {
					lost[row.ID] = true
				}
			case before[row.ID] > 0:
				b.hurry.Store(true) // retransmit now, without waiting for the backoff
			}
		}
		if len(lost) > 1 { // a majority that excludes this broker has at least two members
			b.handOverIsolated(ctx, lost)
		}
	}
	return nil
}

// handOverIsolated gives away each served shard that has a majority among the lost brokers.
// It stops at the first failure, since the next check tries again.
func (b *Broker) handOverIsolated(ctx context.Context, lost map[meta.BrokerID]bool) {
	ctx, cancel := context.WithTimeout(ctx, leadTimeout)
	defer cancel()
	moved := 0
	for _, s := range b.all() {
		if !s.serving.Load() || !s.hasMajorityAmong(lost) {
			continue
		}
		row, err := b.opts.Catalog.Shard(ctx, s.id)
		if err == nil {
			err = b.yieldIsolated(ctx, row)
		}
		if elsewhere(err) {
			moved++
		} else if err != nil && !errors.Is(err, meta.ErrNotFound) {
			break
		}
	}
	if moved > 0 {
		b.opts.Logger.Warn("this broker cannot reach the other replicas of shards that it led and has handed them over; check the network between the brokers", "shards", moved)
	}
}

func (s *shard) hasMajorityAmong(brokers map[meta.BrokerID]bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	if s.others != nil {
		for _, id := range s.others.brokers {
			if brokers[id] {
				n++
			}
		}
	}
	return n > int(s.row.Members)/2
}

// yieldIsolated grants the next epoch of a shard that this broker leads to another member, if
// a majority of the members is registered and unreachable from here. It returns a
// [meta.NotLeader] if it did, and nil if the shard stays.
func (b *Broker) yieldIsolated(ctx context.Context, row catalog.ShardRow) error {
	if b.opts.Cluster == nil || row.Leader != b.self || row.Boot != b.boot {
		return nil
	}
	beyond := slices.DeleteFunc(slices.Clone(b.near.all()), func(r catalog.BrokerRow) bool {
		return r.ID == b.self.Broker || b.network.Reaches(r.ID) || !slices.Contains(row.Members, meta.Member{Broker: r.ID, Storage: r.Storage})
	})
	if len(beyond) <= len(row.Members)/2 {
		return nil
	}
	to, ok := b.opts.Cluster.Successor(row, beyond, "")
	if !ok {
		return nil
	}
	if _, err := b.opts.Catalog.Grant(ctx, row, meta.Member{Broker: to.ID, Storage: to.Storage}, to.Boot, nil); err != nil {
		return err
	}
	return &meta.NotLeader{Leader: to.ID}
}
