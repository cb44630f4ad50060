package group

import (
	"context"
	"slices"
	"time"
)

// This file finds the shards that were added while a classic group had members, also if it has never
// committed and so stores nothing about its streams.

// newShardTime is how long after its first assignment a shard counts as new. It is short, because a group that
// never commits would otherwise read the whole shard again after every rebalance.
const newShardTime = time.Minute

// assignedStream is what a group's assignments have shown of a stream.
type assignedStream struct {
	shards   uint32 // The highest assigned shard plus one.
	firstNew uint32 // The shards from this one on are new until the following time.
	until    time.Time
}

// noteAssignment compares the shares of a stable group with its earlier ones.
func (c *classicGroup) noteAssignment(now time.Time, members []ClassicMember) {
	next := map[string]assignedStream{}
	for _, m := range members {
		for name, shards := range m.Share.Shards {
			if len(shards) > 0 {
				next[name] = assignedStream{shards: max(next[name].shards, slices.Max(shards)+1)}
			}
		}
	}
	subscribed, _ := Subscriptions(members)
	for _, name := range subscribed { // A cooperative rebalance leaves some shards unassigned for a generation.
		s, known := c.assigned[name]
		if !known {
			continue
		}
		if next[name].shards > s.shards {
			if now.After(s.until) {
				s.firstNew = s.shards
			}
			s.shards, s.until = next[name].shards, now.Add(newShardTime)
		}
		next[name] = s
	}
	c.assigned = next
}

// ViewGrowth is [Coordinator.View], and also returns the first new shard of each stream of which the
// members have just been assigned more shards than before.
func (c *Coordinator) ViewGrowth(ctx context.Context, name Name) (g *Group, firstNew map[string]uint32, _ error) {
	_, err := c.partition(name).step(ctx, name, false, func(m *machine) (*Group, error) {
		g, firstNew = m.view(name), map[string]uint32{}
		if memory := m.classic[name]; memory != nil {
			for stream, s := range memory.assigned {
				if c.now().Before(s.until) {
					firstNew[stream] = s.firstNew
				}
			}
		}
		return nil, nil
	})
	return g, firstNew, err
}
