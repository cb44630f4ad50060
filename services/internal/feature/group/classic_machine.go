package group

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
)

// This file has the transitions of the classic protocol. One that fails changes at most a session.
// One that succeeds may change the memory of its group before the version is stored, because a
// failed append discards the machine.

var (
	// errWaiting says that a request has no answer yet.
	errWaiting = errors.New("the request waits for other members")
	// errNotAnnounced makes the partition append a record and run the transition again.
	errNotAnnounced = errors.New("the coordinator has not written to the log")
)

// Guard decides whether the caller may act on members. It runs under the partition's lock, so it
// must not block, and it must not keep the slice.
type Guard func(members []ClassicMember) error

// ClassicJoin asks for a place in the next generation of a group, which is created if necessary.
type ClassicJoin struct {
	Group  Name
	Type   string
	Member ClassicMember // Its id is empty for a new member.
	// Invite makes a new member that is not static get its id first, with [ErrMemberIDRequired]. A
	// client that repeats a request then leaves no member behind.
	Invite bool
	// KeepLeading says that a static leader which restarts can be told not to assign.
	KeepLeading bool
	Guard       Guard               // It is given the member and all others.
	Owned       map[string][]uint32 // The shards that a cooperative member goes on processing.

	newID string
}

// Joined is a member's place in a generation.
type Joined struct {
	Member         string
	Generation     int32
	Type, Protocol string
	Leader         string
	Members        []ClassicMember // Only for the leader.
	SkipAssignment bool            // The leader must not assign, because the assignment stays.
}

func (s *ClassicState) joined(id string) Joined {
	j := Joined{Member: id, Generation: s.Generation, Type: s.Type, Protocol: s.Protocol, Leader: s.Leader}
	if id == s.Leader {
		j.Members = s.Members
	}
	return j
}

// ClassicCaller names a member in a request.
type ClassicCaller struct {
	Group            Name
	Member, Instance string
	Generation       int32
}

// identify returns the member that a request names, which may still be joining.
func (m *machine) identify(name Name, id, instance string) (*ClassicMember, error) {
	for _, members := range [][]ClassicMember{m.groups[name].ClassicMembers(), m.classic[name].joined()} {
		for i := range members {
			switch member := &members[i]; {
			case instance == "" && member.ID == id, instance != "" && member.Instance == instance && member.ID == id:
				return member, nil
			case instance != "" && member.Instance == instance:
				return nil, ErrFenced
			}
		}
	}
	return nil, meta.Errorf(ErrUnknownMember, "group %s does not have the member: it has left or expired, or the cluster was restored; join again", name)
}

// holder returns the id of the member that has an instance id, or "".
func (m *machine) holder(name Name, instance string) string {
	for _, members := range [][]ClassicMember{m.groups[name].ClassicMembers(), m.classic[name].joined()} {
		for i := range members {
			if instance != "" && members[i].Instance == instance {
				return members[i].ID
			}
		}
	}
	return ""
}

// current checks that the caller is a member of the current generation, and renews its session.
func (m *machine) current(now time.Time, c ClassicCaller) (*ClassicMember, error) {
	member, err := m.identify(c.Group, c.Member, c.Instance)
	if err != nil {
		return nil, err
	}
	sessions := m.classic[c.Group].sessions
	if _, stored := sessions[c.Member]; !stored || cmp.Or(member.Epoch, m.groups[c.Group].Classic.Generation) != c.Generation {
		return nil, ErrWrongGeneration
	}
	sessions[c.Member] = now.Add(member.SessionTimeout)
	return member, nil
}

// admitMember checks a request to join. It returns the member with its id, and the id under which
// the group knows it so far. That is empty for a new member, and differs for a static one that has
// restarted.
func (m *machine) admitMember(j *ClassicJoin) (member ClassicMember, former string, err error) {
	g, c := m.groups[j.Group], m.classic[j.Group]
	if len(g.IncrementalMembers()) > 0 {
		return member, "", cmp.Or(j.Guard(append(g.classicPart(), j.Member)), ErrIncremental)
	}
	member, invited := j.Member, 0
	if c != nil {
		invited = len(c.invited)
	}
	if member.ID == "" {
		member.ID, former = j.newID, m.holder(j.Group, member.Instance)
	} else if invited > 0 && member.Instance == "" && !c.invited[member.ID].IsZero() {
		invited--
	} else if known, err := m.identify(j.Group, member.ID, member.Instance); err != nil {
		return member, "", err
	} else {
		former, member.Instance, invited = known.ID, known.Instance, 0
	}
	everyone := m.roster(j.Group)
	if err := j.Guard(append(everyone, member)); err != nil {
		return member, "", err
	}
	if g != nil && len(g.Members) > 0 {
		return member, "", meta.Errorf(ErrInconsistent, "the members of group %s do not use the classic protocol of Kafka: stop them first, or use another group", j.Group)
	}
	if kind := m.classicType(j.Group); len(everyone) > 0 && kind != j.Type {
		return member, "", meta.Errorf(ErrInconsistent, "the members of group %s have the protocol type %q", j.Group, kind)
	}
	others := slices.DeleteFunc(everyone, func(o ClassicMember) bool { return o.ID == former })
	if !slices.ContainsFunc(member.Offers, func(o Offer) bool { return supported(others, o.Name) }) {
		return member, "", ErrInconsistent
	}
	if err := checkRoster(j.Group, others, &member, invited); err != nil {
		return member, "", err
	}
	// A static member that has restarted is stored at once, beside the offers from before the round.
	stored := g.ClassicMembers()
	if at := indexOf(stored, former); at >= 0 && former != member.ID {
		if err := checkRoster(j.Group, slices.Concat(stored[:at], stored[at+1:]), &member, 0); err != nil {
			return member, "", err
		}
	}
	known, err := m.identify(j.Group, former, "")
	if err != nil {
		return member, former, cmp.Or(m.admitGroup(j.Group), m.admitBytes(j.Group, member.offersBytes()))
	}
	return member, former, m.admitRebalance(j.Group, member.offersBytes()-known.offersBytes())
}

// classicType returns the type of a group's members.
func (m *machine) classicType(name Name) string {
	if c := m.classic[name]; len(c.joined()) > 0 {
		return c.round.kind
	}
	if g := m.groups[name]; g != nil && g.Classic != nil {
		return g.Classic.Type
	}
	return ""
}

// joinClassic answers a request to join from the current generation if nothing has changed.
// Otherwise the member joins a round: the result then has only its id and the generation so far,
// and waits is set.
func (m *machine) joinClassic(now time.Time, j ClassicJoin) (next *Group, out Joined, waits bool, err error) {
	member, former, err := m.admitMember(&j)
	if err != nil {
		return nil, out, false, err
	}
	c, g := m.openClassic(j.Group), m.groups[j.Group]
	out.Member = member.ID
	if j.Invite && j.Member.ID == "" && member.Instance == "" {
		c.invited[member.ID] = now.Add(member.SessionTimeout)
		return nil, out, false, ErrMemberIDRequired
	}
	delete(c.invited, member.ID)
	stored := g.ClassicMembers()
	if at := indexOf(stored, former); at >= 0 && former != member.ID {
		next = m.editClassic(j.Group)
		if out, kept := next.Classic.replace(at, member, j.KeepLeading); kept && c.round == nil {
			return next, out, false, nil
		}
		next.Classic.Phase = Joining
	} else if at >= 0 && c.round == nil && stored[at].offersSame(&member) && (g.Classic.Phase == Syncing || member.ID != g.Classic.Leader) {
		// The member has missed the answer. The leader of a stable group joins to assign again.
		c.sessions[member.ID] = now.Add(stored[at].SessionTimeout)
		return nil, g.Classic.joined(member.ID), false, nil
	}
	if g != nil && g.Classic != nil {
		out.Generation = g.Classic.Generation
	}
	if c.round == nil {
		c.round = &round{deadline: now.Add(max(member.RebalanceTimeout, rebalanceTimeout(stored)))}
	}
	r := c.round
	r.kind = j.Type
	if at := indexOf(r.joined, former); at >= 0 {
		r.joined[at] = member
	} else if r.joined = append(r.joined, member); len(stored) == 0 && (len(r.joined) == 1 || !r.notBefore.IsZero()) {
		r.notBefore = now.Add(gatherDelay)
	}
	return m.endRound(now, j.Group, next), out, true, nil
}

// replace gives the place of a static member to the client that has restarted it. It reports
// whether the assignment can stay, and returns the answer for that case.
func (s *ClassicState) replace(at int, member ClassicMember, keepLeading bool) (_ Joined, kept bool) {
	former, leader := s.Members[at], s.Leader
	member.Share = former.Share
	s.Members[at] = member
	if leader == former.ID {
		s.Leader = member.ID
	}
	out := s.joined(member.ID)
	if out.SkipAssignment = keepLeading && s.Leader == member.ID; !keepLeading {
		out.Leader, out.Members = leader, nil // A client that believes it leads would assign in vain.
	}
	return out, s.Phase == Stable && elect(s.Members) == s.Protocol && slices.Equal(member.Streams, former.Streams)
}

// awaitJoin returns the answer to a member that joined a round after the caller's generation.
func (m *machine) awaitJoin(c ClassicCaller, guard Guard) (Joined, error) {
	if indexOf(m.classic[c.Group].joined(), c.Member) >= 0 {
		return Joined{}, errWaiting
	}
	if _, err := m.identify(c.Group, c.Member, c.Instance); err != nil {
		return Joined{}, err
	}
	s := m.groups[c.Group].Classic
	if s.Generation == c.Generation {
		return Joined{}, meta.Errorf(meta.ErrUnavailable, "the coordinator of group %s has changed: join again", c.Group)
	}
	out := s.joined(c.Member)
	if out.Members != nil {
		if err := guard(out.Members); err != nil {
			return Joined{}, err
		}
	}
	return out, nil
}

// ClassicSync asks for a member's share in a generation. The leader's request has those of all.
type ClassicSync struct {
	ClassicCaller
	Type, Protocol *string // If set, they must be the group's.
	Shares         map[string]Share
	Guard          Guard // It is given all members for the leader, and otherwise the caller.
}

// syncClassic returns errWaiting until the leader has assigned the work. A request that has waited
// gets its share even if the next round has begun since.
func (m *machine) syncClassic(now time.Time, r ClassicSync, waited bool) (*Group, error) {
	member, err := m.current(now, r.ClassicCaller)
	if err != nil {
		return nil, err
	}
	c, s := m.classic[r.Group], m.groups[r.Group].Classic
	affected := []ClassicMember{*member}
	if r.Member == s.Leader {
		affected = s.Members
	}
	switch err := r.Guard(affected); {
	case err != nil:
		return nil, err
	case r.Type != nil && *r.Type != s.Type, r.Protocol != nil && *r.Protocol != s.Protocol:
		return nil, ErrInconsistent
	case s.Phase == Stable && (c.round == nil || waited):
		return nil, nil
	case c.round != nil:
		return nil, ErrRebalancing
	case r.Member != s.Leader:
		c.synced[r.Member] = true
		return nil, errWaiting
	}
	g, size := m.editClassic(r.Group), 0
	for i := range g.Classic.Members {
		member := &g.Classic.Members[i]
		member.Share = r.Shares[member.ID]
		size += member.Share.bytes()
	}
	if size > maxSharesBytes {
		return nil, meta.Errorf(ErrFull, "the assignment of group %s takes %d bytes: the maximum is %d", r.Group, size, maxSharesBytes)
	}
	if err := m.admitRebalance(r.Group, size); err != nil {
		return nil, err
	}
	g.Classic.Phase = Stable
	return g, nil
}

// heartbeatClassic renews a session.
func (m *machine) heartbeatClassic(now time.Time, c ClassicCaller, guard Guard) error {
	if g := m.groups[c.Group]; len(g.IncrementalMembers()) > 0 {
		_, err := g.currentClassic(c, guard)
		return cmp.Or(err, ErrIncremental)
	}
	if member, err := m.identify(c.Group, c.Member, c.Instance); err != nil {
		return err
	} else if err := guard([]ClassicMember{*member}); err != nil {
		return err
	}
	_, err := m.current(now, c)
	if err == nil && m.classic[c.Group].round != nil {
		return ErrRebalancing
	}
	return err
}

// Leaver names a member to remove, by its id, its instance id, or both.
type Leaver struct{ Member, Instance string }

// leaveClassic removes members, and returns for each why it was not removed.
func (m *machine) leaveClassic(now time.Time, name Name, leavers []Leaver, guard Guard) (_ *Group, refusals []error) {
	if len(m.groups[name].IncrementalMembers()) > 0 {
		return m.dismissIncremental(name, leavers, guard)
	}
	c := m.classic[name]
	var ids []string
	for _, l := range leavers {
		if c != nil && !c.invited[l.Member].IsZero() {
			delete(c.invited, l.Member)
			refusals = append(refusals, nil)
			continue
		}
		if l.Member == "" {
			l.Member = m.holder(name, l.Instance)
		}
		member, err := m.identify(name, l.Member, l.Instance)
		if err == nil {
			err = guard([]ClassicMember{*member})
		}
		if refusals = append(refusals, err); err == nil {
			ids = append(ids, l.Member)
		}
	}
	if c == nil {
		return nil, refusals
	}
	return m.dismiss(now, name, ids), refusals
}

// Ticket orders a commit of a classic client among all commits of its group. A shard refuses a
// commit whose stamp and sequence are lower than those that it holds.
type Ticket struct {
	Stamp    entry.Stamp
	Sequence uint64
	Since    uint64 // The group's version. A shard with an earlier stamp stores even an unchanged position.
	Reset    bool   // The commit comes from outside a group that has had members, so probably from an operator.
}

// ClassicCommit asks to change a group's positions in some streams.
type ClassicCommit struct {
	ClassicCaller // A client outside the group names no member, and a negative generation.
	Streams       []StreamState
	Shards        []Grant // Without generations.
	// Transactional applies Kafka's rules for a commit in a transaction: it need not name a member, and a rebalance does not refuse it.
	Transactional bool
}

// ticket returns the next ticket for the version g, which is stored or is about to be.
func (m *machine) ticket(g *Group) (Ticket, error) {
	if !m.announced {
		return Ticket{}, errNotAnnounced
	}
	m.sequence++
	return Ticket{Stamp: entry.Stamp{Lineage: uint64(m.lineage), Generation: uint64(m.next)}, Sequence: m.sequence, Since: g.Generation}, nil
}

// commitClassic checks a commit. It returns a ticket or, if the group does not have all of the
// streams yet, a version that has them. The ticket is then to be asked for again.
func (m *machine) commitClassic(now time.Time, r ClassicCommit) (*Group, Ticket, error) {
	if err := m.checkCommit(now, r); err != nil {
		return nil, Ticket{}, err
	}
	g := m.groups[r.Group]
	if g != nil && !m.useOutdated(g) && !slices.ContainsFunc(r.Streams, func(s StreamState) bool {
		known := g.stream(s.Name)
		return known == nil || known.Incarnation != s.Incarnation
	}) {
		t, err := m.ticket(g)
		t.Reset = r.Generation < 0 && !r.Transactional && (g.Classic == nil || g.Classic.Type != "")
		return nil, t, err
	}
	next := m.edit(r.Group)
	if len(next.Members) == 0 && next.Protocol != Incremental {
		next = m.editClassic(r.Group)
	}
	for _, s := range r.Streams {
		if err := m.addStream(next, s); err != nil {
			return nil, Ticket{}, err
		}
	}
	if err := cmp.Or(next.checkStreams(), m.admitVersion(next)); err != nil {
		return nil, Ticket{}, err
	}
	return m.noteUse(m.finish(next)), Ticket{}, nil
}

func (m *machine) checkCommit(now time.Time, r ClassicCommit) error {
	g := m.groups[r.Group]
	switch occupied := len(g.ClassicMembers())+len(m.classic[r.Group].joined()) > 0; {
	case r.Transactional && r.Generation < 0 && r.Member == "" && (occupied || len(g.IncrementalMembers()) > 0):
		return nil
	case r.Generation < 0 && !occupied:
		for _, s := range r.Streams {
			if g != nil && g.stream(s.Name) != nil && g.stream(s.Name).Incarnation == s.Incarnation {
				if err := g.RequireIdle(s.Name); err != nil {
					return meta.Errorf(ErrUnknownMember, "%v", err)
				}
			}
		}
		return m.admitGroup(r.Group)
	case g == nil && m.classic[r.Group] == nil:
		return ErrNoGroup
	case len(g.IncrementalMembers()) > 0:
		return g.checkEpoch(r)
	}
	if _, err := m.current(now, r.ClassicCaller); err != nil {
		return err
	}
	if g.Classic.Phase == Syncing && m.classic[r.Group].round == nil && !r.Transactional {
		return ErrRebalancing
	}
	return nil
}

// unused returns a group of a namespace that has neither members nor streams, if there is one.
func (m *machine) unused(namespace string) (oldest *Group) {
	for name, g := range m.groups {
		if name.Namespace == namespace && len(g.Streams)+len(g.Members) == 0 && m.classic[name] == nil && (oldest == nil || g.Generation < oldest.Generation) {
			oldest = g
		}
	}
	return oldest
}

// view returns a group as clients see it, with the round that is not stored. It is nil if there
// is no such group.
func (m *machine) view(name Name) *Group {
	g, c := m.groups[name], m.classic[name]
	if c == nil || c.round == nil {
		return g
	}
	v := m.editClassic(name)
	v.Classic.Phase, v.Classic.Type, v.Classic.Members = Joining, m.classicType(name), m.roster(name)
	if v.Generation = 0; g != nil {
		v.Generation = g.Generation
	}
	return v
}
