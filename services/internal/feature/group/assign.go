package group

import (
	"cmp"
	"slices"
)

// plan says which member each shard of a group should end up with. Members are indexes into
// Group.Members.
type plan struct {
	g       *Group
	load    []int          // The number of shards for each member.
	index   map[string]int // Of each member id.
	streams []streamPlan
	cursor  int // The stream at which improve continues.
}

type streamPlan struct {
	readers []int       // The members that subscribe to the stream.
	target  []int       // The member for each shard, or -1.
	load    map[int]int // The number of this stream's shards for each member.
}

// assign grants the free shards and revokes as few others as it takes to balance the group. It is
// balanced when no member has two shards more than another member that could take one of them.
//
// The plan starts from where the shards are already going. Each step lowers the sum of the squared
// loads, so a group whose members stay the same stops moving.
func (g *Group) assign() {
	p := newPlan(g)
	if g.Assignor() == Range {
		p.splitIntoRanges()
		p.carryOut()
		return
	}
	for i := range p.streams {
		s := &p.streams[i]
		for shard, member := range s.target {
			if member < 0 && len(s.readers) > 0 {
				least, _ := p.extremes(s)
				p.move(s, shard, least)
			}
		}
	}
	for p.improve() || g.Protocol == Incremental && p.undoNeedlessMoves() {
	}
	p.carryOut()
}

// splitIntoRanges gives each reader of a stream consecutive shards. Streams with the same readers and
// the same number of shards are split alike.
func (p *plan) splitIntoRanges() {
	key := func(i int) string { return cmp.Or(p.g.Members[i].Incremental.Instance, p.g.Members[i].ID) }
	for _, s := range p.streams {
		slices.SortStableFunc(s.readers, func(a, b int) int { return cmp.Compare(key(a), key(b)) })
		for shard := 0; len(s.readers) > 0 && shard < len(s.target); shard++ {
			s.target[shard] = s.readers[shard*min(len(s.readers), len(s.target))/len(s.target)]
		}
	}
}

func newPlan(g *Group) *plan {
	p := &plan{g: g, load: make([]int, len(g.Members)), streams: make([]streamPlan, len(g.Streams))}
	p.index = make(map[string]int, len(g.Members))
	for i, m := range g.Members {
		p.index[m.ID] = i
		for _, name := range m.Streams {
			at, _ := g.findStream(name)
			p.streams[at].readers = append(p.streams[at].readers, i)
		}
	}
	for i, stream := range g.Streams {
		s := &p.streams[i]
		s.target, s.load = make([]int, len(stream.Shards)), map[int]int{}
		for shard, slot := range stream.Shards {
			s.target[shard] = -1
			id := slot.Owner
			if slot.Next != "" {
				id = slot.Next
			}
			if member, ok := p.index[id]; ok && g.Members[member].reads(stream.Name) {
				p.move(s, shard, member)
			}
		}
	}
	return p
}

func (p *plan) move(s *streamPlan, shard, to int) {
	if from := s.target[shard]; from >= 0 {
		p.load[from]--
		s.load[from]--
	}
	s.target[shard] = to
	p.load[to]++
	s.load[to]++
}

// extremes returns the least loaded reader of a stream, and the most loaded one that has a shard
// of it. Ties are broken by the load in this stream. Either is -1 if there is none.
func (p *plan) extremes(s *streamPlan) (least, most int) {
	less := func(a, b int) bool { return p.load[a] < p.load[b] || p.load[a] == p.load[b] && s.load[a] < s.load[b] }
	least, most = -1, -1
	for _, member := range s.readers {
		if least < 0 || less(member, least) {
			least = member
		}
		if (most < 0 || less(most, member)) && s.load[member] > 0 {
			most = member
		}
	}
	return least, most
}

// improve moves one shard across the largest difference in load, and reports whether there was one.
func (p *plan) improve() bool {
	best, from, to, bestGap, bestSkew := -1, 0, 0, 0, 0
	for seen := range p.streams {
		// With the largest possible difference found, the other streams could only break a tie.
		if best >= 0 && seen%MaxStreams == 0 && bestGap == slices.Max(p.load)-slices.Min(p.load) {
			break
		}
		i := p.cursor
		p.cursor = (i + 1) % len(p.streams)
		s := &p.streams[i]
		least, most := p.extremes(s)
		if most < 0 {
			continue
		}
		gap, skew := p.load[most]-p.load[least], s.load[most]-s.load[least]
		if gap >= 2 && (gap > bestGap || gap == bestGap && skew > bestSkew) {
			best, from, to, bestGap, bestSkew = i, most, least, gap, skew
		}
	}
	if best < 0 {
		return false
	}
	s, chosen := &p.streams[best], -1
	for shard, member := range s.target {
		if member != from {
			continue
		}
		chosen = shard
		if slot := p.g.Streams[best].Shards[shard]; slot.Owner != p.g.Members[from].ID || slot.Next != "" {
			break // This shard is moving anyway, so redirecting it interrupts no member.
		}
	}
	p.move(s, chosen, to)
	return true
}

// carryOut writes the plan into the group's slots.
func (p *plan) carryOut() {
	g := p.g
	for i, s := range p.streams {
		for shard, member := range s.target {
			slot := &g.Streams[i].Shards[shard]
			if g.Protocol == Incremental && slot.Epoch == 0 && slot.Owner != formerMembers {
				*slot = Slot{} // Its owner has not been told of it, and has nothing to release.
			}
			if member < 0 {
				if slot.Epoch == 0 {
					*slot = Slot{}
				}
				slot.Next = slot.Owner // An incremental member may have ended its subscription.
				continue
			}
			switch to := &g.Members[member]; {
			case slot.Owner == "":
				*slot, to.Generation = Slot{Owner: to.ID, Generation: g.Generation}, g.Generation
			case g.Protocol == Incremental && slot.Owner == to.ID && !slot.Recalled:
				slot.Next = ""
			case slot.Next != "":
				slot.Next = to.ID
			case slot.Owner != to.ID:
				slot.Next = to.ID
				g.touch(slot.Owner)
			}
		}
	}
}
