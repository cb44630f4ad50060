package model

import (
	"time"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// membership is a client's part in the group. No session ends during a burst.
type membership struct {
	id    string
	used  []string // All its ids so far.
	owned map[uint32]*tenure
}

// tenure is the time in which a member certainly owned a shard.
type tenure struct {
	span
	member string
	grant  *v1.ShardGrant
}

// progress is a commit that moved the members' position after some work: an append, or the commit's own transaction.
type progress struct {
	place
	offset   uint64
	output   *appended
	decision *decision
}

// takePart does what a member does next: it joins, leaves, or follows its assignment and processes a shard.
func (c *client) takePart() {
	s, m := c.b.logs[0], &c.member
	g := group{c.run, s, c.b.members}
	if m.id == "" {
		m.id, m.owned = g.join(30*time.Minute), map[uint32]*tenure{}
		m.used = append(m.used, m.id)
	} else if c.oneIn(8) {
		for _, t := range m.owned {
			t.returned = c.b.now()
		}
		g.leave(m.id)
		m.id = ""
		return
	}
	member := g.heartbeat(m.id, nil)
	for _, grant := range member.GetAssigned() {
		if m.owned[grant.GetShard()] == nil {
			m.owned[grant.GetShard()] = &tenure{span{c.b.now(), never}, m.id, grant}
			c.tenures = append(c.tenures, m.owned[grant.GetShard()])
		}
	}
	if p := c.pickPlace(); p.s == s && m.owned[p.number] != nil {
		c.process(g, p, m.owned[p.number].grant)
	}
	for _, grant := range member.GetRevoked() {
		if t := m.owned[grant.GetShard()]; t != nil {
			t.returned = c.b.now()
			delete(m.owned, grant.GetShard())
		}
	}
	if revoked := member.GetRevoked(); len(revoked) > 0 {
		g.heartbeat(m.id, revoked)
		g.checkRefused(m.id, revoked[0])
	}
}

// process writes some output, and commits a later position in a shard that the member owns.
func (c *client) process(g group, p place, grant *v1.ShardGrant) {
	request, position := g.commit(c.member.id, grant), p.position(g.name)
	var from uint64
	during := c.b.timed(func() { from = call[v1.CommitShardsResponse](c.run, request).GetShards()[0].GetOffset() })
	c.sawPosition(c.b, p, g.name, during, from)
	tail := c.checkTail(p)
	if from >= tail {
		return
	}
	done := progress{place: p, offset: c.between(from+1, tail)}
	request.Commits[0].Offset = &done.offset
	commit := func() { call[v1.CommitShardsResponse](c.run, request) }
	if c.session.via == viaKafka || c.oneIn(3) {
		done.output = c.produceTo(c.pickPlace(), false)
		during = c.b.timed(commit)
	} else {
		request.Transaction = c.session.producer
		done.decision = c.transactWith(commit)
		if !done.decision.commit {
			return
		}
		during = done.decision.span
	}
	c.raised(position, during, done.offset)
	c.progress = append(c.progress, done)
}

// leaveForGood also removes the members that a delayed request has added again.
func (c *client) leaveForGood() {
	for _, id := range c.member.used {
		group{c.run, c.b.logs[0], c.b.members}.leave(id)
	}
}

// movePosition commits for the group without members, and reads its position through another broker.
func (c *client) movePosition() {
	p := c.pickPlace()
	position := p.position(c.b.readers)
	if offset := c.between(0, c.checkTail(p)); offset > 0 {
		c.raised(position, c.b.timed(func() { c.commit(p.s, c.b.readers, p.number, offset, false) }), offset)
	}
	c.entry++
	var offset uint64
	during := c.b.timed(func() { offset = c.positionOf(p, c.b.readers) })
	c.sawPosition(c.b, p, c.b.readers, during, offset)
}

// positionOf returns 0 if the group has no position.
func (r *run) positionOf(p place, group string) uint64 {
	for _, found := range call[v1.ListPositionsResponse](r, &v1.ListPositionsRequest{Stream: p.s.name, Shard: p.number, Group: &group}).GetPositions() {
		return found.GetOffset()
	}
	return 0
}

func (o *observations) checkTenures() {
	for i, a := range o.tenures {
		for _, b := range o.tenures[:i] {
			if a.grant.GetShard() == b.grant.GetShard() && !a.before(b.span) && !b.before(a.span) {
				fail("%s and %s owned a shard at the same time: {%v} and {%v}", a.member, b.member, a.grant, b.grant)
			}
		}
	}
}
