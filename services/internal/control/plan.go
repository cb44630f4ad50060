package control

import (
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// A move takes one replica of a shard, or its leadership, from one broker to another.
type move struct {
	shard      meta.ShardID
	from, to   meta.Member
	leadership bool
}

// A layout is the input of [planMoves].
type layout struct {
	brokers      []catalog.BrokerRow // Registered, responsive and not draining.
	shards       []catalog.ShardRow
	pinned       map[meta.ShardID]bool // These shards count toward the load but do not move.
	keepReplicas bool                  // Only leadership may move.
}

// A movePlan is a list of moves in the order in which they must be made.
type movePlan struct {
	moves []move
	// unevenReplicas and unevenLeaders report that the imbalance is large enough to start moving.
	unevenReplicas, unevenLeaders bool
	// partial reports that some shards cannot move because a replica is not on one of the brokers.
	partial bool
}

// planMoves returns the moves that even out a layout. It is pure.
//
// A replica moves if that spreads its shard over the zones better, or if the spread stays the same
// and the receiver holds at least two replicas fewer. Leadership moves to a member that leads at
// least two shards fewer. Every move thus lowers one of three sums without raising an earlier one:
// the pairs of replicas that share a zone, the squares of the replica counts, and the squares of
// the leader counts. That is why planning ends, and why no later plan undoes an earlier one. The
// only exception is the handover that frees a leader's replica to move.
func planMoves(l layout) movePlan {
	p := newPlanner(l)
	held, led := slices.Clone(p.held), slices.Clone(p.led)
	if !l.keepReplicas {
		descend(held, func(gap int) {
			// A follower's replica moves without a pause for clients, so those go first.
			p.repeat(func(s *placement) bool { return p.moveReplica(s, gap, false) })
			p.repeat(func(s *placement) bool { return p.moveReplica(s, gap, true) })
		})
	}
	descend(p.led, func(gap int) { p.repeat(func(s *placement) bool { return p.moveLeader(s, gap) }) })
	for b := range l.brokers {
		p.unevenReplicas = p.unevenReplicas || distance(held[b], p.held[b]) > p.held[b]/10
		p.unevenLeaders = p.unevenLeaders || distance(led[b], p.led[b]) > max(2, p.led[b]/4)
	}
	return p.movePlan
}

func distance(a, b int) int { return max(a-b, b-a) }

// descend calls pass with ever smaller differences in load, down to two. Closing the large gaps
// first avoids moves between two brokers that both have to give.
func descend(load []int, pass func(gap int)) {
	if len(load) == 0 {
		return
	}
	for gap := (slices.Max(load) - slices.Min(load)) / 2; gap > 2; gap /= 2 {
		pass(gap)
	}
	pass(2)
}

// planner holds a layout as it will be after the moves that are planned so far. It goes through
// all shards many times, so it refers to a broker by its index in brokers.
type planner struct {
	movePlan
	brokers   []catalog.BrokerRow
	zone      []int // The index of the first broker in the same zone.
	held, led []int
	movable   []placement
}

// A placement says which brokers hold and lead a shard.
type placement struct {
	shard   *meta.ShardID
	members []int
	leader  int
}

func newPlanner(l layout) *planner {
	p := &planner{brokers: l.brokers, held: make([]int, len(l.brokers)), led: make([]int, len(l.brokers))}
	index := map[meta.Member]int{}
	for i, b := range l.brokers {
		index[member(b)] = i
		p.zone = append(p.zone, slices.IndexFunc(l.brokers, func(o catalog.BrokerRow) bool { return o.Zone == b.Zone }))
	}
	for i, row := range l.shards {
		if row.State != catalog.ShardServed {
			continue // It has no replicas, and is placed when it is next used.
		}
		s := placement{shard: &l.shards[i].ID, members: make([]int, 0, len(row.Members))}
		for _, m := range row.Members {
			b, ok := index[m]
			if !ok {
				continue
			}
			s.members = append(s.members, b)
			p.held[b]++
			if m == row.Leader {
				s.leader = b
				p.led[b]++
			}
		}
		if len(s.members) < len(row.Members) {
			p.partial = true
		} else if !l.pinned[row.ID] {
			p.movable = append(p.movable, s)
		}
	}
	return p
}

// repeat applies improve to the movable shards until it changes none.
func (p *planner) repeat(improve func(*placement) bool) {
	for again := true; again; {
		again = false
		for i := range p.movable {
			again = improve(&p.movable[i]) || again
		}
	}
}

// moveReplica plans the best move of one of a shard's replicas, if there is any that improves the
// spread over zones or closes a difference of at least gap.
func (p *planner) moveReplica(s *placement, gap int, leaderToo bool) bool {
	from, to, bestSpread, bestGap := -1, -1, 0, gap-1
	for _, giver := range s.members {
		if giver == s.leader && !leaderToo {
			continue
		}
		shared := p.inZoneOf(giver, s, giver)
		for receiver, held := range p.held {
			d := p.held[giver] - held
			if shared == 0 && d <= bestGap || slices.Contains(s.members, receiver) {
				continue
			}
			if spread := shared - p.inZoneOf(receiver, s, giver); spread > bestSpread || spread == bestSpread && d > bestGap {
				from, to, bestSpread, bestGap = giver, receiver, spread, d
			}
		}
	}
	if from < 0 {
		return false
	}
	if from == s.leader && len(s.members) > 1 {
		p.handOver(s, p.leastLeading(s))
	} else if from == s.leader {
		p.setLeader(s, to) // The leadership goes with a shard's only replica.
	}
	s.members[slices.Index(s.members, from)] = to
	p.held[from]--
	p.held[to]++
	p.moves = append(p.moves, move{shard: *s.shard, from: member(p.brokers[from]), to: member(p.brokers[to])})
	p.unevenReplicas = p.unevenReplicas || bestSpread > 0
	return true
}

// inZoneOf counts a shard's replicas in a broker's zone, except the one on the given member.
func (p *planner) inZoneOf(broker int, s *placement, except int) (n int) {
	for _, m := range s.members {
		if m != except && p.zone[m] == p.zone[broker] {
			n++
		}
	}
	return n
}

// moveLeader plans a handover if a follower leads at least gap shards fewer than the leader.
func (p *planner) moveLeader(s *placement, gap int) bool {
	to := p.leastLeading(s)
	if to < 0 || p.led[s.leader]-p.led[to] < gap {
		return false
	}
	p.handOver(s, to)
	return true
}

// leastLeading returns the follower that leads the fewest shards, or -1 if there is no follower.
func (p *planner) leastLeading(s *placement) int {
	best := -1
	for _, m := range s.members {
		if m != s.leader && (best < 0 || p.led[m] < p.led[best]) {
			best = m
		}
	}
	return best
}

func (p *planner) handOver(s *placement, to int) {
	p.moves = append(p.moves, move{shard: *s.shard, from: member(p.brokers[s.leader]), to: member(p.brokers[to]), leadership: true})
	p.setLeader(s, to)
}

func (p *planner) setLeader(s *placement, to int) {
	p.led[s.leader]--
	p.led[to]++
	s.leader = to
}

// An action is what a move needs next, given its shard's row.
type action uint8

const (
	moveDone      action = iota
	moveObsolete         // The shard has changed since the move was planned.
	grantReceiver        // Make the receiver the leader.
	changeMembers        // Ask the leader for the returned members.
)

// next returns the next action of a move. It is pure.
//
// A replica is replaced in one change of members, which the leader makes only once the receiver
// has caught up. A shard's only replica leads and so cannot be replaced: the receiver is added and
// made the leader first. added says that this move has asked for that addition.
func (m move) next(row catalog.ShardRow, added bool) (action, []meta.Member) {
	hasFrom, hasTo := slices.Contains(row.Members, m.from), slices.Contains(row.Members, m.to)
	rest := slices.DeleteFunc(slices.Clone(row.Members), func(o meta.Member) bool { return o == m.from })
	leads := row.Leader == m.from
	switch {
	case row.State != catalog.ShardServed:
	case m.leadership && row.Leader == m.to, !m.leadership && hasTo && !hasFrom:
		return moveDone, nil
	case leads && hasTo && (m.leadership || added):
		return grantReceiver, nil
	case m.leadership || !hasFrom:
	case hasTo && added:
		return changeMembers, rest
	case !hasTo && !leads:
		return changeMembers, sorted(append(rest, m.to))
	case !hasTo && len(rest) == 0:
		return changeMembers, sorted([]meta.Member{m.from, m.to})
	}
	return moveObsolete, nil
}
