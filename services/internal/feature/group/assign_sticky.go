package group

import "slices"

// This file keeps the shards of an incremental group with their owners when changes overlap.

// What it costs to give a shard to another member than its owner.
const (
	costFree     = iota // No member has begun to process it.
	costRecalled        // Its owner is interrupted anyway.
	costHeld
)

// plannedShard is a shard with its present owner, who is not valid if the cost is costFree.
type plannedShard struct {
	*streamPlan
	shard, owner, cost int
}

func (s plannedShard) destination() int { return s.target[s.shard] }

// undoNeedlessMoves leaves shards with their owners where moving a cheaper shard gives the same balance.
// It reports whether it has changed the plan. Each change lowers the cost, and none raises the sum of the squared loads.
func (p *plan) undoNeedlessMoves() (changed bool) {
	var moving []plannedShard
	cheap := make([][]plannedShard, len(p.load)) // By destination.
	for i, stream := range p.g.Streams {
		for shard, slot := range stream.Shards {
			s := plannedShard{streamPlan: &p.streams[i], shard: shard, cost: costHeld}
			owner, owned := p.index[slot.Owner]
			s.owner = owner
			switch {
			case !owned, !p.g.Members[owner].reads(stream.Name), slot.Epoch == 0 && p.g.Members[owner].Incremental.Epoch != EpochAway:
				s.cost = costFree
			case slot.Recalled:
				s.cost = costRecalled
			}
			if s.cost != costFree && s.destination() != owner {
				moving = append(moving, s)
				s.cost = costFree // Another destination costs no more.
			}
			if to := s.destination(); to >= 0 && s.cost != costHeld {
				cheap[to] = append(cheap[to], s)
			}
		}
	}
	needed := map[[3]int]bool{}
	for _, s := range moving {
		key := [3]int{s.owner, s.destination(), s.cost}
		if s.destination() != s.owner && !needed[key] {
			needed[key] = !p.undo(s, cheap)
			changed = changed || !needed[key]
		}
	}
	return changed
}

// undo returns a shard to its owner if a cheaper one can move instead, and reports whether it has.
func (p *plan) undo(s plannedShard, cheap [][]plannedShard) bool {
	to := s.destination()
	if p.load[to] > p.load[s.owner] {
		p.move(s.streamPlan, s.shard, s.owner)
		return true
	}
	for from, shards := range cheap {
		if from != s.owner && p.load[from] <= p.load[s.owner] {
			continue
		}
		var unusable *streamPlan
		for _, other := range shards {
			if other.destination() != from || other.cost >= s.cost || other.streamPlan == unusable {
				continue
			}
			taker := to
			if _, reads := slices.BinarySearch(other.readers, to); !reads {
				taker, _ = p.extremes(other.streamPlan)
			}
			if taker == to || p.load[taker] < p.load[to] {
				p.move(other.streamPlan, other.shard, taker)
				p.move(s.streamPlan, s.shard, s.owner)
				return true
			}
			unusable = other.streamPlan
		}
	}
	return false
}
