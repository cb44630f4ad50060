package group

import (
	"maps"
	"slices"
	"time"
)

// This file has the state of the classic protocol that is not stored, and its deadlines.

// gatherDelay is how long the first round of a group waits for a further member, so that clients
// that start together need one round.
const gatherDelay = 500 * time.Millisecond

// classicGroup is what the coordinator keeps in memory of a group that has or expects members.
type classicGroup struct {
	sessions map[string]time.Time // When each stored member expires.
	invited  map[string]time.Time // The ids that were given out, and until when they may join.
	round    *round               // Nil unless members are joining.
	assigned map[string]assignedStream

	// While the group is syncing, the members that are not in synced are removed at syncBy.
	syncBy time.Time
	synced map[string]bool
}

// round collects the members of the next generation.
type round struct {
	kind      string          // The type of the members.
	joined    []ClassicMember // They wait for an answer, so they do not expire.
	notBefore time.Time       // Zero except while the first round of a group gathers members.
	deadline  time.Time
}

// classicSummary is what the partition watches of a classicGroup.
type classicSummary struct {
	size  int
	round *round
}

// summary accepts a nil group.
func (c *classicGroup) summary() classicSummary {
	if c == nil {
		return classicSummary{}
	}
	return classicSummary{c.size(), c.round}
}

// joined accepts a nil group.
func (c *classicGroup) joined() []ClassicMember {
	if c == nil || c.round == nil {
		return nil
	}
	return c.round.joined
}

// size counts the members and the clients that are about to become members.
func (c *classicGroup) size() int {
	n := len(c.sessions) + len(c.invited)
	for _, m := range c.joined() {
		if _, stored := c.sessions[m.ID]; !stored {
			n++
		}
	}
	return n
}

func (c *classicGroup) postpone(by time.Duration) {
	for _, deadlines := range []map[string]time.Time{c.sessions, c.invited} {
		for id, t := range deadlines {
			deadlines[id] = t.Add(by)
		}
	}
	if !c.syncBy.IsZero() {
		c.syncBy = c.syncBy.Add(by)
	}
	if c.round != nil {
		c.round.deadline = c.round.deadline.Add(by)
	}
}

func (c *classicGroup) due(now time.Time) bool {
	if r := c.round; r != nil && (now.After(r.deadline) || !r.notBefore.IsZero() && now.After(r.notBefore)) {
		return true
	}
	for _, t := range c.invited {
		if now.After(t) {
			return true
		}
	}
	for id := range c.sessions {
		if c.overdue(now, id) {
			return true
		}
	}
	return false
}

// overdue reports whether a stored member has missed a deadline of its own.
func (c *classicGroup) overdue(now time.Time, id string) bool {
	if now.After(c.sessions[id]) {
		return indexOf(c.joined(), id) < 0
	}
	return c.round == nil && !c.syncBy.IsZero() && now.After(c.syncBy) && !c.synced[id]
}

// rebalanceTimeout returns the longest of the members' timeouts.
func rebalanceTimeout(members []ClassicMember) (longest time.Duration) {
	for i := range members {
		longest = max(longest, members[i].RebalanceTimeout)
	}
	return longest
}

// openClassic returns the memory of a group, which it creates if necessary.
func (m *machine) openClassic(name Name) *classicGroup {
	if m.classic[name] == nil {
		m.classic[name] = &classicGroup{invited: map[string]time.Time{}}
	}
	return m.classic[name]
}

// closeClassic drops the memory of a group that neither has nor expects members.
func (m *machine) closeClassic(name Name) {
	c := m.classic[name]
	if len(c.sessions) == 0 && len(c.joined()) == 0 {
		if c.round = nil; len(c.invited) == 0 {
			delete(m.classic, name)
		}
	}
}

// setClassicTimers makes the memory of a group match its new version.
func (m *machine) setClassicTimers(now time.Time, g *Group) {
	members := g.ClassicMembers()
	if len(members) == 0 && m.classic[g.Name] == nil {
		return
	}
	c := m.openClassic(g.Name)
	sessions := make(map[string]time.Time, len(members))
	for _, member := range members {
		t, known := c.sessions[member.ID]
		if !known {
			t = now.Add(member.SessionTimeout)
		}
		sessions[member.ID] = t
	}
	c.sessions = sessions
	if len(members) == 0 || g.Classic.Phase == Stable {
		c.noteAssignment(now, members)
	}
	if len(members) == 0 || g.Classic.Phase != Syncing {
		c.syncBy, c.synced = time.Time{}, nil
	} else if c.syncBy.IsZero() {
		c.syncBy, c.synced = now.Add(rebalanceTimeout(members)), map[string]bool{}
	}
	if len(members) > 0 && g.Classic.Phase == Joining && c.round == nil {
		c.round = &round{kind: g.Classic.Type, deadline: now.Add(rebalanceTimeout(members))}
	}
	m.closeClassic(g.Name)
}

// roster returns the stored members, as they have last joined, followed by the new ones.
func (m *machine) roster(name Name) []ClassicMember {
	return overlay(m.groups[name].ClassicMembers(), m.classic[name].joined())
}

// overlay returns a new list in which the joined members replace or follow the stored ones.
func overlay(stored, joined []ClassicMember) []ClassicMember {
	all, at := slices.Clone(stored), make(map[string]int, len(stored))
	for i := range stored {
		at[stored[i].ID] = i
	}
	for _, member := range joined {
		if i, ok := at[member.ID]; ok {
			all[i] = member
		} else {
			all = append(all, member)
		}
	}
	return all
}

// editClassic returns the next version of a group, with a classic state.
func (m *machine) editClassic(name Name) *Group {
	g := m.edit(name)
	if g.Classic == nil {
		g.Protocol, g.Classic = Classic, &ClassicState{Phase: Empty}
	}
	return g
}

// dismiss removes members from a group and from its round, and ends the round if all others have
// joined. It returns the version to store, or nil.
func (m *machine) dismiss(now time.Time, name Name, ids []string) *Group {
	c := m.classic[name]
	gone := func(member ClassicMember) bool { return slices.Contains(ids, member.ID) }
	if c.round != nil {
		c.round.joined = slices.DeleteFunc(c.round.joined, gone)
	}
	var g *Group
	if slices.ContainsFunc(m.groups[name].ClassicMembers(), gone) {
		g = m.editClassic(name)
		s := g.Classic
		if s.Phase, s.Members = Joining, slices.DeleteFunc(s.Members, gone); len(s.Members) == 0 {
			s.empty()
		}
	}
	g = m.endRound(now, name, g)
	if g == nil {
		m.closeClassic(name)
	}
	return g
}

// endRound starts the next generation if its members have joined. It is given the version that the
// transition has made so far, or nil, and returns the one to store, or nil.
func (m *machine) endRound(now time.Time, name Name, g *Group) *Group {
	c := m.classic[name]
	r, stored := c.round, m.groups[name].ClassicMembers()
	if g != nil {
		stored = g.Classic.Members
	}
	if r == nil || now.Before(r.notBefore) && !now.After(r.deadline) {
		return g
	}
	r.notBefore = time.Time{}
	members := overlay(stored, r.joined)
	if !now.After(r.deadline) && (len(r.joined) < len(members) || len(c.invited) > 0) {
		return g
	}
	if len(r.joined) == 0 { // Only static members are left, and none of them can lead.
		r.deadline = now.Add(rebalanceTimeout(members))
		return g
	}
	if g == nil {
		g = m.editClassic(name)
	}
	s := g.Classic
	if indexOf(r.joined, s.Leader) < 0 {
		s.Leader = r.joined[0].ID
	}
	for i := range members {
		members[i].Share, members[i].Epoch = Share{}, 0
	}
	s.Phase, s.Generation, s.Type, s.Protocol, s.Members = Syncing, s.nextGeneration(), r.kind, elect(members), members
	for _, member := range r.joined {
		delete(c.sessions, member.ID) // The session starts again when the version is applied.
	}
	c.round, c.syncBy = nil, time.Time{}
	return g
}

// late returns the members that a round does not wait for any longer. A static member stays until
// its session ends.
func (m *machine) late(now time.Time, name Name) (ids []string) {
	c := m.classic[name]
	for _, member := range m.groups[name].ClassicMembers() {
		if c.overdue(now, member.ID) || c.round != nil && now.After(c.round.deadline) && member.Instance == "" && indexOf(c.round.joined, member.ID) < 0 {
			ids = append(ids, member.ID)
		}
	}
	return ids
}

// expireClassic acts on the deadlines that have passed.
func (m *machine) expireClassic(now time.Time, name Name) (_ *Group, expired []string) {
	maps.DeleteFunc(m.classic[name].invited, func(_ string, t time.Time) bool { return now.After(t) })
	expired = m.late(now, name)
	return m.dismiss(now, name, expired), expired
}
