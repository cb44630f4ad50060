package control

import (
	"iter"
	"slices"
)

// A role is what a broker is to a shard. Replicas and leaders are spread by the same rules.
type role uint8

const (
	holding role = iota
	leading
)

// A shift gives one broker's role in a shard to another broker.
type shift struct {
	shard    *placement
	from, to int
}

// A spreader evens out one role. It has four goals, in this order, each of which is a sum to lower:
//
//  1. the pairs of a shard's replicas that share a zone;
//  2. the squares of the numbers of shards that each broker has of each stream;
//  3. the squares of the brokers' traffic;
//  4. the squares of the brokers' numbers of shards.
//
// Every change lowers one sum without raising an earlier one. That is why spreading ends, and why
// it changes nothing when it is repeated.
type spreader struct {
	*planner
	role    role
	shards  []int   // For each broker.
	traffic []int64 // Likewise.
}

// spread evens out a role, and reports whether the imbalance was large enough to start moving.
func (p *planner) spread(r role) (uneven bool) {
	s := &spreader{planner: p, role: r, shards: make([]int, len(p.brokers)), traffic: make([]int64, len(p.brokers))}
	for _, st := range p.streams {
		clear(st.counts)
		for _, shard := range st.shards {
			for _, b := range s.owners(shard) {
				s.count(shard, b, 1)
			}
		}
	}
	before := slices.Clone(s.shards)
	for again := true; again; {
		for _, st := range p.streams {
			uneven = s.evenStream(st) || uneven
		}
		// A shift for a later goal can make one for an earlier goal possible.
		again = p.byTraffic && s.evenTraffic()
		if !p.keepTotals {
			again = s.evenTotals() || again
		}
	}
	for b, share := range s.shards {
		tolerance := share / 10
		if r == leading {
			tolerance = max(2, share/4)
		}
		uneven = uneven || distance(before[b], share) > tolerance
	}
	return uneven
}

func distance(a, b int) int { return max(a-b, b-a) }

// owners returns the brokers that have the role in a shard.
func (s *spreader) owners(shard *placement) []int {
	if s.role == holding {
		return shard.members
	}
	if i := slices.Index(shard.members, shard.leader); i >= 0 {
		return shard.members[i : i+1]
	}
	return nil
}

func (s *spreader) count(shard *placement, broker, n int) {
	s.shards[broker] += n
	s.traffic[broker] += int64(n) * shard.weight
	if counts := shard.stream.counts; counts != nil {
		counts[broker] += n
	}
}

func (s *spreader) apply(c shift) {
	s.count(c.shard, c.from, -1)
	s.count(c.shard, c.to, 1)
	if s.role == holding {
		c.shard.members[slices.Index(c.shard.members, c.from)] = c.to
	} else {
		c.shard.leader = c.to
	}
}

// shifts yields the possible shifts of some shards, except those that would crowd a zone.
func (s *spreader) shifts(shards ...*placement) iter.Seq[shift] {
	return func(yield func(shift) bool) {
		for _, shard := range shards {
			for _, from := range s.owners(shard) {
				for to := range s.brokers {
					if c := (shift{shard, from, to}); s.possible(c) && !yield(c) {
						return
					}
				}
			}
		}
	}
}

func (s *spreader) possible(c shift) bool {
	if c.shard.pinned || c.from == c.to {
		return false
	}
	isMember := slices.Contains(c.shard.members, c.to)
	if s.role == leading {
		return isMember
	}
	return !isMember && s.zoneGain(c) >= 0
}

// The gains of a shift are proportional to how much it lowers the four sums.

func (s *spreader) zoneGain(c shift) int {
	if s.role == leading {
		return 0
	}
	return s.pairsParted(c.shard.members, c.from, c.to)
}

func (s *spreader) streamGain(c shift) int {
	if counts := c.shard.stream.counts; counts != nil {
		return counts[c.from] - counts[c.to] - 1
	}
	return 0
}

func (s *spreader) trafficGain(c shift) int64 {
	return c.shard.weight * (s.traffic[c.from] - s.traffic[c.to] - c.shard.weight)
}

func (s *spreader) totalGain(c shift) int { return s.shards[c.from] - s.shards[c.to] - 1 }

// pauses reports whether a shift costs clients an election. That of a follower's replica does not,
// and neither does that of a leadership that moves anyway.
func (c shift) pauses() bool { return c.from == c.shard.firstLeader }

// evenStream pursues the first two goals, and reports whether they were missed by more than the tolerance.
func (s *spreader) evenStream(st *stream) (uneven bool) {
	before := slices.Clone(st.counts)
	for {
		chain := s.bestInStream(st)
		if chain == nil {
			chain = s.chainInStream(st)
		}
		if chain == nil {
			break
		}
		for _, c := range chain {
			uneven = uneven || s.role == leading || s.zoneGain(c) > 0
			s.apply(c)
		}
	}
	for b, share := range st.counts {
		uneven = uneven || distance(before[b], share) > max(1, share/10)
	}
	return uneven
}

// bestInStream returns the one best shift that serves the first two goals, or nil.
func (s *spreader) bestInStream(st *stream) (best []shift) {
	var bestRank [5]int64
	for c := range s.shifts(st.shards...) {
		zones, stream := s.zoneGain(c), s.streamGain(c)
		if zones == 0 && stream <= 0 {
			continue
		}
		rank := [5]int64{int64(zones), int64(stream), s.trafficGain(c), int64(oneIf(!c.pauses())), int64(s.totalGain(c))}
		if slices.Compare(rank[:], bestRank[:]) > 0 {
			best, bestRank = []shift{c}, rank
		}
	}
	return best
}

// chainInStream returns handovers from a broker, through others, to one that leads at least two of
// the stream's shards fewer, or nil. They are needed when the two have no suitable shard in common.
func (s *spreader) chainInStream(st *stream) []shift {
	if s.role == holding {
		return nil
	}
	for giver, led := range st.counts {
		if led-slices.Min(st.counts) < 2 {
			continue
		}
		chains := map[int][]shift{giver: nil}
		for queue := []int{giver}; len(queue) > 0; queue = queue[1:] {
			for c := range s.shifts(st.shards...) {
				if _, reached := chains[c.to]; reached || c.from != queue[0] {
					continue
				}
				chains[c.to] = append(slices.Clone(chains[c.from]), c)
				if led-st.counts[c.to] >= 2 {
					return chains[c.to]
				}
				queue = append(queue, c.to)
			}
		}
	}
	return nil
}

// evenTotals pursues the last goal, and reports whether it changed anything. Closing the large gaps
// first avoids moves between two brokers that both have to give.
func (s *spreader) evenTotals() (changed bool) {
	for gain := max(s.widestGap()/2, 1); gain > 0; gain /= 2 {
		for _, mayPause := range []bool{false, true} {
			for s.closeGaps(gain, mayPause) {
				changed = true
			}
		}
	}
	return changed
}

func (s *spreader) widestGap() int { return slices.Max(s.shards) - slices.Min(s.shards) }

// closeGaps gives each shard its best shift with at least the given gain, and reports whether there was any.
func (s *spreader) closeGaps(gain int, mayPause bool) (changed bool) {
	for _, shard := range s.placements {
		if s.widestGap() <= gain {
			break
		}
		best, bestGain := shift{}, gain-1
		for _, from := range s.owners(shard) {
			for to := range s.brokers {
				c := shift{shard, from, to}
				if s.totalGain(c) <= bestGain || c.pauses() && !mayPause {
					continue
				}
				if s.possible(c) && s.streamGain(c) >= 0 && s.trafficGain(c) >= 0 {
					best, bestGain = c, s.totalGain(c)
				}
			}
		}
		if best.shard != nil {
			s.apply(best)
			changed = true
		}
	}
	return changed
}
