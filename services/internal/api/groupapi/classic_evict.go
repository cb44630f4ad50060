package groupapi

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file makes space for a new group by deleting one that Kafka clients no longer use, or old transactional ids.

// ErrGroupsFull is the detail of a [api.Failure] of a shard that has no space for a position.
var ErrGroupsFull = replica.ErrGroupsFull

// withGroupSpace runs an operation that may create a group. If the namespace has too many, it evicts
// one and tries once more.
func withGroupSpace[T any](ctx context.Context, s Classic, name GroupName, operation func() (T, error)) (T, error) {
	out, err := withGroupMemory(ctx, s.state, name, operation)
	if errors.Is(err, group.ErrTooManyGroups) && s.evict(ctx, name, nil) {
		return operation()
	}
	return out, err
}

// withGroupMemory repeats an operation that lacks memory for as long as old transactional ids make room for it.
func withGroupMemory[T any](ctx context.Context, c *state, name GroupName, operation func() (T, error)) (T, error) {
	for {
		out, err := operation()
		if !errors.Is(err, group.ErrNoMemory) || !c.transactions.EvictIDs(ctx, name.Namespace) {
			return out, err
		}
	}
}

// evictFor evicts a group for each position that a full shard has refused, and stores the position again.
func (s Classic) evictFor(ctx context.Context, name GroupName, t Ticket, positions []ClassicPosition) {
	full := func(at *ClassicPosition) bool {
		return at.Err != nil && errors.Is(api.Classify(at.Err).Details, ErrGroupsFull)
	}
	for i := range positions {
		for full(&positions[i]) { // Other groups may take the space first. The context bounds the attempts.
			if !s.evict(ctx, name, &positions[i].id) {
				return
			}
			var places []int
			var again []ClassicPosition
			for k, at := range positions {
				if full(&at) {
					at.Err = nil
					places, again = append(places, k), append(again, at)
				}
			}
			s.callAll(ctx, name, t, again)
			for k, place := range places {
				positions[place] = again[k]
			}
		}
	}
}

// evict deletes the group that has been unused for longest, beyond the retention, and reports whether
// there was one. It chooses among this coordinator's groups that have a position in a shard or, if that is
// nil, among those that count toward the same limit as the named group.
func (s Classic) evict(ctx context.Context, name GroupName, shard *meta.ShardID) bool {
	if s.opts.GroupRetention <= 0 || s.broker.Clock().ExpirySuspended() != nil {
		return false
	}
	ctx = access.Separately(ctx)
	since := s.broker.Clock().LikelyTime() - meta.Micros(s.opts.GroupRetention.Microseconds())
	var unused []*group.Group
	for partition := range uint32(group.Partitions) {
		if shard == nil && partition != name.Partition() {
			continue
		}
		if leader, err := s.groupLog.Leader(ctx, partition, false); err == nil && leader == s.core.Self().Broker {
			groups, _ := s.coordinator.Unused(ctx, partition, name.Namespace, since) // The other partitions may be enough.
			unused = append(unused, groups...)
		}
	}
	slices.SortFunc(unused, func(a, b *group.Group) int { return cmp.Compare(a.Used, b.Used) })
	for _, g := range unused {
		if ctx.Err() == nil && (shard == nil || g.Incarnation(shard.Stream.Name) == shard.Incarnation) && s.evictGroup(ctx, g, shard, since) {
			s.core.Logger.Info("deleted an unused group of Kafka clients to make space", "group", g.Name.String(), "for", name.String())
			return true
		}
	}
	return false
}

// evictGroup checks the positions first, because other protocols can commit without the coordinator.
func (s Classic) evictGroup(ctx context.Context, g *group.Group, shard *meta.ShardID, since meta.Micros) bool {
	if _, taken := s.evicting.LoadOrStore(g.Name, true); taken {
		return false
	}
	defer s.evicting.Delete(g.Name)
	if s.commits.await(ctx, g.Name) != nil {
		return false
	}
	ref := GroupRef{Group: g.Name.String()}
	described, err := Consumers(s).Describe(ctx, s.core.BrokerCaller(), ref)
	if err != nil || described.Generation != g.Generation {
		return false
	}
	helps := shard == nil
	for _, p := range described.Shards {
		if p.Unknown != "" || p.Queue || p.CommitTime >= since {
			return false
		}
		helps = helps || p.Offset != nil && p.Shard == shard.Shard && p.Stream == shard.Stream.String()
	}
	if helps {
		_, err = Consumers(s).Delete(ctx, s.core.BrokerCaller(), ref)
	}
	return helps && err == nil
}

// refuseWhileEvicting keeps a client that returns from reading or storing positions that are being deleted.
func (s Classic) refuseWhileEvicting(name GroupName) error {
	if _, evicting := s.evicting.Load(name); evicting {
		return meta.Errorf(meta.ErrUnavailable, "group %s is being deleted, because it was not used: try again", name)
	}
	return nil
}
