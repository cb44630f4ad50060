package control

import (
	"cmp"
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

	rates      map[meta.ShardID]int64 // The bytes per second of the shards that are not idle.
	byTraffic  bool                   // Shards move to even out the rates. Otherwise the rates only decide which ones move.
	keepTotals bool                   // Some streams are left out, so the brokers' numbers of shards mean nothing.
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
// It first decides where the replicas should be, and then which of them should lead; see [spreader].
// The moves are the difference from the layout, so they repeat no detour of that search.
func planMoves(l layout) movePlan {
	p := newPlanner(l)
	if len(l.brokers) == 0 {
		return p.movePlan
	}
	if !l.keepReplicas {
		p.unevenReplicas = p.spread(holding)
	}
	for _, s := range p.placements {
		if !s.pinned && !slices.Contains(s.members, s.leader) {
			s.leader = s.members[max(0, slices.IndexFunc(s.members, s.heldAtFirst))]
		}
	}
	p.unevenLeaders = p.spread(leading)

	// Streams with traffic go first, since moving all idle shards can take hours.
	for _, busy := range []bool{true, false} {
		var handovers []move
		for _, s := range p.placements {
			if s.stream.busy != busy {
				continue
			}
			if leader := p.moveReplicas(s); leader != s.leader {
				handovers = append(handovers, p.move(s, leading, leader, s.leader))
			}
		}
		p.moves = append(p.moves, handovers...)
	}
	return p.movePlan
}

// planIfUneven is [planMoves], but leaves the replicas, or the leaders too, if their numbers are within
// the tolerance. The rates are no reason to start, since a new controller may see them during a burst.
func planIfUneven(l layout) (p movePlan, leadersOnly bool) {
	byTraffic := l.byTraffic
	l.byTraffic = false
	p = planMoves(l)
	if !p.unevenReplicas {
		l.keepReplicas = true
		p = planMoves(l)
		if !p.unevenLeaders {
			return movePlan{partial: p.partial}, true
		}
	}
	if byTraffic {
		l.byTraffic = true
		p = planMoves(l)
	}
	return p, l.keepReplicas
}

// planner holds a layout as it will be after the moves. It goes through all shards many times, so
// it refers to a broker by its index in brokers.
type planner struct {
	layout
	movePlan
	zone       []int // The index of the first broker in the same zone.
	streams    []*stream
	placements []*placement
	busy       []*placement // Those with a weight, heaviest first.
}

// A stream has the placements of one stream's shards.
type stream struct {
	shards []*placement
	counts []int // Its shards on each broker, in the role that is being spread. It is nil for one shard.
	busy   bool
}

// A placement says which brokers hold and lead a shard. It leaves out those that are not in service.
type placement struct {
	id     *meta.ShardID
	stream *stream
	weight int64
	pinned bool

	members, firstMembers []int // After and before the moves.
	leader, firstLeader   int
}

func (s *placement) heldAtFirst(broker int) bool { return slices.Contains(s.firstMembers, broker) }

// streamOf identifies a shard's stream by its first shard.
func streamOf(id meta.ShardID) meta.ShardID {
	id.Shard = 0
	return id
}

func newPlanner(l layout) *planner {
	p := &planner{layout: l}
	index := map[meta.Member]int{}
	for i, b := range l.brokers {
		index[member(b)] = i
		p.zone = append(p.zone, slices.IndexFunc(l.brokers, func(o catalog.BrokerRow) bool { return o.Zone == b.Zone }))
	}
	streams := map[meta.ShardID]*stream{}
	for i, row := range l.shards {
		if row.State != catalog.ShardServed {
			continue // It has no replicas, and is placed when it is next used.
		}
		st := streams[streamOf(row.ID)]
		if st == nil {
			st = &stream{}
			streams[streamOf(row.ID)] = st
			p.streams = append(p.streams, st)
		} else if st.counts == nil {
			st.counts = make([]int, len(l.brokers))
		}
		p.add(&l.shards[i], st, index)
	}
	slices.SortStableFunc(p.busy, func(a, b *placement) int { return cmp.Compare(b.weight, a.weight) })
	return p
}

func (p *planner) add(row *catalog.ShardRow, st *stream, index map[meta.Member]int) {
	s := &placement{id: &row.ID, stream: st, pinned: p.pinned[row.ID], leader: -1, members: make([]int, 0, len(row.Members))}
	for _, m := range row.Members {
		b, ok := index[m]
		if !ok {
			p.partial = true
			s.pinned = true
			continue
		}
		s.members = append(s.members, b)
		if m == row.Leader {
			s.leader = b
		}
	}
	s.firstMembers = slices.Clone(s.members)
	s.firstLeader = s.leader
	st.shards = append(st.shards, s)
	p.placements = append(p.placements, s)
	if rate := p.rates[row.ID]; rate >= weightUnit {
		s.weight = rate / weightUnit
		st.busy = true
		p.busy = append(p.busy, s)
	}
}

// pairsParted returns how many fewer pairs of members share a zone after one is replaced.
func (p *planner) pairsParted(members []int, from, to int) (n int) {
	for _, m := range members {
		if m != from {
			n += oneIf(p.zone[m] == p.zone[from]) - oneIf(p.zone[m] == p.zone[to])
		}
	}
	return n
}

// moveReplicas adds the moves that give a shard its planned members, and returns its leader after them.
func (p *planner) moveReplicas(s *placement) (leader int) {
	members, leader := slices.Clone(s.firstMembers), s.firstLeader
	for {
		from, to, ok := p.nextReplacement(members, s.members)
		if !ok {
			return leader
		}
		if len(members) == 1 {
			leader = to // The leadership goes with a shard's only replica.
		} else if from == leader {
			leader = s.standIn(members, from)
			p.moves = append(p.moves, p.move(s, leading, from, leader))
		}
		members[slices.Index(members, from)] = to
		p.moves = append(p.moves, p.move(s, holding, from, to))
	}
}

// nextReplacement returns the step toward the planned members that is best for the spread over zones.
func (p *planner) nextReplacement(members, planned []int) (from, to int, ok bool) {
	for _, out := range members {
		for _, in := range planned {
			if slices.Contains(planned, out) || slices.Contains(members, in) {
				continue
			}
			if !ok || p.pairsParted(members, out, in) > p.pairsParted(members, from, to) {
				from, to, ok = out, in, true
			}
		}
	}
	return from, to, ok
}

// standIn returns the member that takes over from a leader whose replica is about to move.
func (s *placement) standIn(members []int, leader int) int {
	if slices.Contains(members, s.leader) {
		return s.leader
	}
	for _, m := range members {
		if slices.Contains(s.members, m) {
			return m
		}
	}
	return members[slices.IndexFunc(members, func(m int) bool { return m != leader })]
}

func (p *planner) move(s *placement, r role, from, to int) move {
	return move{shard: *s.id, from: member(p.brokers[from]), to: member(p.brokers[to]), leadership: r == leading}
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
