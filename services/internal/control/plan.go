package control

import (
	"maps"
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
	held, led := maps.Clone(p.held), maps.Clone(p.led)
	if !l.keepReplicas {
		p.descend(func(gap int) {
			// A follower's replica moves without a pause for clients, so those go first.
			p.repeat(func(row *catalog.ShardRow) bool { return p.moveReplica(row, gap, false) })
			p.repeat(func(row *catalog.ShardRow) bool { return p.moveReplica(row, gap, true) })
		})
	}
	p.descend(func(gap int) { p.repeat(func(row *catalog.ShardRow) bool { return p.moveLeader(row, gap) }) })
	for _, b := range l.brokers {
		p.unevenReplicas = p.unevenReplicas || distance(held[b.ID], p.held[b.ID]) > p.held[b.ID]/10
		p.unevenLeaders = p.unevenLeaders || distance(led[b.ID], p.led[b.ID]) > max(2, p.led[b.ID]/4)
	}
	return p.movePlan
}

func distance(a, b int) int { return max(a-b, b-a) }

// planner holds a layout as it will be after the moves that are planned so far.
type planner struct {
	movePlan
	brokers   []catalog.BrokerRow
	zones     map[meta.Member]string
	movable   []catalog.ShardRow
	held, led map[meta.BrokerID]int
}

func newPlanner(l layout) *planner {
	p := &planner{brokers: l.brokers, zones: map[meta.Member]string{}, held: map[meta.BrokerID]int{}, led: map[meta.BrokerID]int{}}
	for _, b := range l.brokers {
		p.zones[member(b)] = b.Zone
	}
	for _, row := range l.shards {
		if row.State != catalog.ShardServed {
			continue // It has no replicas, and is placed when it is next used.
		}
		movable := !l.pinned[row.ID]
		p.led[row.Leader.Broker]++
		for _, m := range row.Members {
			p.held[m.Broker]++
			if _, ok := p.zones[m]; !ok {
				movable, p.partial = false, true
			}
		}
		if movable {
			row.Members = slices.Clone(row.Members)
			p.movable = append(p.movable, row)
		}
	}
	return p
}

// descend calls pass with ever smaller differences in load, down to two. Closing the large gaps
// first avoids moves between two brokers that both have to give.
func (p *planner) descend(pass func(gap int)) {
	for gap := len(p.movable); gap > 2; gap = gap * 2 / 3 {
		pass(gap)
	}
	pass(2)
}

// repeat applies improve to the movable shards until it changes none.
func (p *planner) repeat(improve func(*catalog.ShardRow) bool) {
	for again := true; again; {
		again = false
		for i := range p.movable {
			again = improve(&p.movable[i]) || again
		}
	}
}

// moveReplica plans the best move of one of a shard's replicas, if there is any that improves the
// spread over zones or closes a difference of at least gap.
func (p *planner) moveReplica(row *catalog.ShardRow, gap int, leaderToo bool) bool {
	var best move
	bestSpread, bestGap := 0, gap-1
	for _, from := range row.Members {
		if from == row.Leader && !leaderToo {
			continue
		}
		for _, b := range p.brokers {
			if _, holds := row.Member(b.ID); holds {
				continue
			}
			spread := p.inZone(row, from, p.zones[from]) - p.inZone(row, from, b.Zone)
			if d := p.held[from.Broker] - p.held[b.ID]; spread > bestSpread || spread == bestSpread && d > bestGap {
				best, bestSpread, bestGap = move{shard: row.ID, from: from, to: member(b)}, spread, d
			}
		}
	}
	if best == (move{}) {
		return false
	}
	if best.from == row.Leader && len(row.Members) > 1 {
		p.handOver(row, p.leastLeading(row))
	} else if best.from == row.Leader {
		p.setLeader(row, best.to) // The leadership goes with a shard's only replica.
	}
	row.Members[slices.Index(row.Members, best.from)] = best.to
	p.held[best.from.Broker]--
	p.held[best.to.Broker]++
	p.moves = append(p.moves, best)
	p.unevenReplicas = p.unevenReplicas || bestSpread > 0
	return true
}

// inZone counts a shard's replicas in a zone, except one.
func (p *planner) inZone(row *catalog.ShardRow, except meta.Member, zone string) (n int) {
	for _, m := range row.Members {
		if m != except && p.zones[m] == zone {
			n++
		}
	}
	return n
}

// moveLeader plans a handover if a follower leads at least gap shards fewer than the leader.
func (p *planner) moveLeader(row *catalog.ShardRow, gap int) bool {
	if len(row.Members) < 2 {
		return false
	}
	to := p.leastLeading(row)
	if p.led[row.Leader.Broker]-p.led[to.Broker] < gap {
		return false
	}
	p.handOver(row, to)
	return true
}

// leastLeading returns the follower that leads the fewest shards. The shard must have a follower.
func (p *planner) leastLeading(row *catalog.ShardRow) (best meta.Member) {
	for _, m := range row.Members {
		if m != row.Leader && (best.Broker == "" || p.led[m.Broker] < p.led[best.Broker]) {
			best = m
		}
	}
	return best
}

func (p *planner) handOver(row *catalog.ShardRow, to meta.Member) {
	p.moves = append(p.moves, move{shard: row.ID, from: row.Leader, to: to, leadership: true})
	p.setLeader(row, to)
}

func (p *planner) setLeader(row *catalog.ShardRow, to meta.Member) {
	p.led[row.Leader.Broker]--
	p.led[to.Broker]++
	row.Leader = to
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
