package control

import (
	"cmp"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// A ring places the shards of one stream. The brokers take turns to lead, in an order that depends
// on the stream, and the other replicas go to those that hold the fewest.
type ring struct {
	brokers []catalog.BrokerRow // Those that drain come last.
	leaders int                 // So many of the first brokers take turns.
	copies  int
	held    []int
}

// newRing returns the ring of a shard's stream. There must be a broker.
func newRing(id meta.ShardID, brokers []catalog.BrokerRow, copies int) *ring {
	r := &ring{brokers: slices.Clone(brokers), copies: min(copies, len(brokers), catalog.MaxMembers), held: make([]int, len(brokers))}
	scores := make(map[meta.BrokerID]uint64, len(brokers))
	for _, b := range brokers {
		scores[b.ID] = score(streamOf(id), b.ID)
		if !b.Draining {
			r.leaders++
		}
	}
	r.leaders = cmp.Or(r.leaders, len(brokers))
	slices.SortFunc(r.brokers, func(a, b catalog.BrokerRow) int {
		return cmp.Or(oneIf(a.Draining)-oneIf(b.Draining), cmp.Compare(scores[b.ID], scores[a.ID]))
	})
	return r
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

// turn returns the broker whose turn it is to lead a shard. The turns go backward and the search
// for followers goes forward, so it prefers the brokers that will not lead again for the longest.
func (r *ring) turn(shard int) int { return (r.leaders - shard%r.leaders) % r.leaders }

// place returns the members of a shard with the given leader, and counts them.
func (r *ring) place(leader int) []meta.Member {
	chosen := []int{leader}
	for len(chosen) < r.copies {
		chosen = append(chosen, r.follower(chosen))
	}
	members := make([]meta.Member, len(chosen))
	for i, b := range chosen {
		members[i] = member(r.brokers[b])
		r.held[b]++
	}
	return members
}

func (r *ring) follower(chosen []int) int {
	best, bestRank := -1, [3]int{}
	for i := range r.brokers {
		b := (chosen[0] + i) % len(r.brokers)
		if slices.Contains(chosen, b) {
			continue
		}
		inZone := 0
		for _, c := range chosen {
			inZone += oneIf(r.brokers[c].Zone == r.brokers[b].Zone)
		}
		rank := [3]int{oneIf(r.brokers[b].Draining), inZone, r.held[b]}
		if best < 0 || slices.Compare(rank[:], bestRank[:]) < 0 {
			best, bestRank = b, rank
		}
	}
	return best
}

// PlaceAmong is [Place] for a stream whose other shards may have moved, or were placed on other
// brokers. The argument stream has the rows of all its shards, in order. It is pure.
func PlaceAmong(id meta.ShardID, stream []catalog.ShardRow, brokers []catalog.BrokerRow, copies int) []meta.Member {
	if len(brokers) == 0 || id.Stream.Internal() || int(id.Shard) >= len(stream) || newRing(id, brokers, copies).matches(stream) {
		return Place(id, brokers, copies)
	}
	r := newRing(id, brokers, copies)
	led := make([]int, len(brokers))
	var unplaced []int
	for shard, row := range stream {
		if row.State != catalog.ShardServed || shard == int(id.Shard) {
			unplaced = append(unplaced, shard)
			continue
		}
		r.count(row.Members, 1)
		for b, broker := range r.brokers {
			led[b] += oneIf(row.Leader == member(broker))
		}
	}
	leaders := r.assignLeaders(unplaced, led)
	// The first pass chooses followers without knowing the later shards. The others correct that.
	const passes = 3
	members := make([][]meta.Member, len(stream))
	for range passes {
		for _, shard := range unplaced {
			r.count(members[shard], -1)
			members[shard] = r.place(leaders[shard])
		}
	}
	return members[id.Shard]
}

// count adds n to the replicas of each member.
func (r *ring) count(members []meta.Member, n int) {
	for b, broker := range r.brokers {
		if slices.Contains(members, member(broker)) {
			r.held[b] += n
		}
	}
}

// matches reports whether every shard that has replicas is where [Place] would put it.
func (r *ring) matches(stream []catalog.ShardRow) bool {
	for len(stream) > 0 && stream[len(stream)-1].State != catalog.ShardServed {
		stream = stream[:len(stream)-1]
	}
	for shard, row := range stream {
		members := r.place(r.turn(shard))
		if row.State != catalog.ShardServed {
			continue
		}
		if row.Leader != members[0] || !slices.Equal(row.Members, sorted(members)) {
			return false
		}
	}
	return true
}

// assignLeaders chooses leaders for all unplaced shards, so that led becomes even. When some of them
// have been placed, the choice for the others stays the same. Brokers can thus place them concurrently.
func (r *ring) assignLeaders(unplaced, led []int) map[int]int {
	free := make([]int, r.leaders)
	for range unplaced {
		least := r.turn(0)
		for i := range r.leaders {
			if b := r.turn(i); led[b] < led[least] {
				least = b
			}
		}
		led[least]++
		free[least]++
	}
	leaders := map[int]int{}
	var displaced []int
	for _, shard := range unplaced {
		if b := r.turn(shard); free[b] > 0 {
			leaders[shard] = b
			free[b]--
		} else {
			displaced = append(displaced, shard)
		}
	}
	for _, shard := range displaced {
		b := slices.IndexFunc(free, func(n int) bool { return n > 0 })
		leaders[shard] = b
		free[b]--
	}
	return leaders
}
