package group

import (
	"cmp"
	"iter"
	"reflect"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has the transitions of the incremental protocol.

// instance returns the static member that has an instance id, or nil. The group may be nil.
func (g *Group) instance(id string) *Member {
	for i := range g.IncrementalMembers() {
		if id != "" && g.Members[i].Incremental.Instance == id {
			return &g.Members[i]
		}
	}
	return nil
}

func (g *Group) slotsOf(member string) iter.Seq[*Slot] {
	return func(yield func(*Slot) bool) {
		for _, s := range g.Streams {
			for i := range s.Shards {
				if s.Shards[i].Owner == member && !yield(&s.Shards[i]) {
					return
				}
			}
		}
	}
}

// identify returns the member that a request is about, or nil for a new one. The group may be nil.
func (b *Beat) identify(g *Group) (*Member, error) {
	joins := b.Epoch == EpochJoin
	switch {
	case b.classic && len(g.IncrementalMembers()) == 0: // The group has just changed its protocol.
		return nil, ErrRebalancing
	case joins && g.occupied() && g.Protocol != Incremental:
		return nil, errOtherProtocol(b.Group, "are not Kafka clients: stop them all first")
	}
	named := g.member(b.Member)
	member := cmp.Or(g.instance(b.Instance), named)
	if member == nil && joins {
		return nil, nil
	}
	if member == nil || g.Protocol != Incremental {
		return nil, unknownMember(b.Group, b.Member)
	}
	if err := b.Guard([]ClassicMember{member.Guarded()}); err != nil {
		return nil, err
	}
	switch state := &member.Incremental; {
	case member != named && (!joins || named != nil), b.Instance != "" && b.Instance != state.Instance:
		return nil, ErrFenced
	case member != named && state.Epoch != EpochAway && !member.IsClassic(): // A classic one does not say that it stops.
		if b.classic { // Its protocol has no such error, so it waits.
			return nil, meta.Errorf(meta.ErrConflict, "%v", ErrInstanceInUse)
		}
		return nil, ErrInstanceInUse
	case member == named && b.Epoch != EpochLeave && b.classic != member.IsClassic():
		return nil, unknownMember(b.Group, b.Member)
	case b.Epoch <= 0, b.Epoch == state.Epoch, b.offers != nil:
		return member, nil
	case b.classic:
		return nil, ErrWrongGeneration
	case b.Epoch == state.Previous && (b.Owned == nil || b.ownsOnly(g, func(s *Slot) bool { return s.Owner == b.Member })):
		return member, nil // The answer with the new epoch was lost.
	}
	return nil, ErrFencedEpoch
}

func errOtherProtocol(name Name, why string) error {
	return meta.Errorf(ErrInconsistent, "the members of group %s %s", name, why)
}

// ownsOnly reports whether the request lists the member's shards, and all of them match.
func (b *Beat) ownsOnly(g *Group, match func(*Slot) bool) bool {
	return b.Owned != nil && !slices.ContainsFunc(g.Streams, func(s Stream) bool {
		return slices.ContainsFunc(b.Owned(s.Name, s.Incarnation), func(shard uint32) bool {
			return int(shard) < len(s.Shards) && !match(&s.Shards[shard])
		})
	})
}

func (m *machine) beat(now time.Time, b *Beat) (next *Group, out BeatResult, err error) {
	if b.classic {
		return m.beatClassic(now, b)
	}
	g := m.groups[b.Group]
	if b.converts() && m.classic[b.Group] != nil {
		if g, err = m.toIncremental(b); err != nil {
			return nil, out, err
		}
		next = g.successor(g.Generation)
	}
	member, err := b.identify(g)
	switch {
	case err != nil:
	case b.Epoch < 0:
		return m.depart(now, b), BeatResult{Member: b.Member, Epoch: b.Epoch}, nil
	case b.Epoch > 0 && b.Epoch != member.Incremental.Epoch && m.timers[b.Group][b.Member].epoch == member.Incremental.Epoch:
		err = ErrFencedEpoch // No answer was lost: this request was delayed.
	case b.Epoch > 0:
		err = m.renew(now, b.Group, member)
	default:
		err = m.admitGroup(b.Group)
	}
	if err != nil {
		return nil, out, err
	}
	t := cmp.Or(m.timers[b.Group][b.Member], new(timers))
	m.fit(g, b, member)
	t.lookBy = time.Time{}
	waits := !b.resubscribes(member) && m.awaitReaders(now, g, b)
	if b.Epoch == EpochJoin || b.changes(g, member) {
		if next, err = m.subscribe(cmp.Or(next, m.edit(b.Group)), b, member); err != nil {
			return nil, out, err
		}
		g = next
	}
	if b.Epoch == EpochJoin {
		delete(m.classic, b.Group)
		g = m.reconcile(next, b, false)
		*t = timers{session: now.Add(incrementalSession), joined: g.Epoch}
	} else if release, news := m.pending(g, b, b.Epoch == t.joined); b.Epoch != member.Incremental.Epoch || waits && !release {
		// The member is told nothing new. If it has missed an answer, it gets that again.
		if next != nil {
			m.finish(next)
		}
	} else if release || news || next != nil {
		if next == nil {
			next = m.edit(b.Group)
		}
		if release {
			t.release = time.Time{}
		}
		g = m.reconcile(next, b, release)
	}
	return next, t.answer(g, b), nil
}

// awaitReaders reports whether other members have yet to look for a new stream. Each finds it in its own heartbeat, with
// its own rights. Without the wait, the first would get all of its shards, only to release most of them.
func (m *machine) awaitReaders(now time.Time, g *Group, b *Beat) (waits bool) {
	found := slices.ContainsFunc(b.streams, func(s StreamState) bool { return s.Incarnation > g.Incarnation(s.Name) })
	for id, t := range m.timers[b.Group] {
		if found && id != b.Member && t.lookBy.IsZero() {
			t.lookBy = now.Add(beatInterval + shortBeatInterval)
		}
		waits = waits || now.Before(t.lookBy)
	}
	return waits
}

// answer describes a member's state in a version that is stored or is about to be.
func (t *timers) answer(g *Group, b *Beat) BeatResult {
	out := BeatResult{Member: b.Member, Epoch: g.member(b.Member).Incremental.Epoch, Assigned: g.Assigned(b.Member)}
	out.Interval = beatInterval
	if g.Moving() {
		out.Interval = shortBeatInterval
	}
	if b.Owned == nil {
		out.Reported = t.reported != nil && reflect.DeepEqual(*t.reported, out.Assigned)
	} else {
		// A member that has missed an answer sends all fields, and is told everything again.
		out.Reported = b.Epoch == out.Epoch && b.ReleaseTimeout <= 0 && t.sent != nil && reflect.DeepEqual(*t.sent, out.Assigned) &&
			b.ownsOnly(g, func(s *Slot) bool { return s.Owner == b.Member && !s.Recalled }) &&
			!slices.ContainsFunc(out.Assigned, func(h Holding) bool { return !slices.Equal(b.Owned(h.Stream, h.Incarnation), h.Shards) })
	}
	t.sent, t.reported, t.epoch = &out.Assigned, nil, b.Epoch
	if out.Reported {
		t.reported = t.sent
	}
	return out
}

// changes reports whether a request changes a member's settings, or finds that its streams have changed.
func (b *Beat) changes(g *Group, member *Member) bool {
	if b.resolved == nil || !b.resolved.equal(b.subscription(member)) {
		return false
	}
	state := &member.Incremental
	return !b.resolved.equal(state.Subscription) || b.Assignor != "" && b.Assignor != state.Assignor ||
		!slices.EqualFunc(b.streams, member.Streams, func(s StreamState, name string) bool {
			known := g.stream(name)
			return s.Name == name &&
				(s.Incarnation < known.Incarnation || s.Incarnation == known.Incarnation && int(s.Shards) <= len(known.Shards))
		})
}

// subscribe gives the member of an edited group the settings of the request. It
// takes the place of former, unless that is nil.
func (m *machine) subscribe(g *Group, b *Beat, former *Member) (*Group, error) {
	g.Protocol, g.Classic = Incremental, nil
	var names []string
	for _, s := range b.streams {
		_ = m.addStream(g, s) // It fails only if the group has a later incarnation, which the member then reads.
		names = append(names, s.Name)
	}
	if former == nil {
		g.Members = append(g.Members, Member{ID: b.Member, Incremental: IncrementalState{Instance: b.Instance}})
	} else if former.ID != b.Member {
		g.markAway(former.ID)
		g.member(former.ID).ID = b.Member
		for slot := range g.slotsOf(former.ID) {
			slot.Owner = b.Member
		}
	}
	member := g.member(b.Member)
	state := &member.Incremental
	member.Streams, member.Generation, state.Subscription = names, g.Generation, *b.resolved
	if b.Epoch == EpochJoin || b.offers != nil {
		member.Client, member.SessionTimeout, state.Host, state.Offers = b.Client, cmp.Or(b.session, incrementalSession), b.Host, b.offers
	}
	if b.Epoch == EpochJoin || b.Assignor != "" {
		state.Assignor = b.Assignor
	}
	if b.ReleaseTimeout > 0 { // The member learns of a revocation up to one interval late.
		member.ReleaseTimeout = b.ReleaseTimeout + beatInterval
	}
	if err := g.checkLimits(); err != nil {
		return nil, meta.Errorf(ErrFull, "%v", err)
	}
	if former != nil && (!b.resubscribes(former) || !m.memory.Overflows(b.Group.Namespace)) {
		return g, nil
	}
	return g, m.admitVersion(g)
}

func (g *Group) checkIncrementalBytes() error {
	size, longestID := 0, maxMemberID
	for i := range g.Members {
		s := &g.Members[i].Incremental
		size += 128 + textBytes(s.Pattern) + textBytes(s.Instance) + textBytes(s.Host)
		for _, name := range s.Names {
			size += len(name) + 3
		}
		if m := &g.Members[i]; m.IsClassic() {
			size += (&ClassicMember{ID: m.ID, Offers: s.Offers}).offersBytes()
			longestID = max(longestID, textBytes(m.ID))
		}
	}
	size += 2 * g.shards() * (longestID - maxMemberID) // A slot holds up to two ids.
	if size > maxIncrementalBytes {
		return meta.Invalidf("the subscriptions of group %s would take %d bytes: the maximum is %d", g.Name, size, maxIncrementalBytes)
	}
	return nil
}

// pending reports whether a request releases the member's recalled shards, and whether there is
// a grant or a revocation to tell the member of.
func (m *machine) pending(g *Group, b *Beat, rejoined bool) (release, news bool) {
	var granted, revoked, recalled bool
	for slot := range g.slotsOf(b.Member) {
		granted = granted || slot.Epoch == 0
		revoked = revoked || slot.Next != "" && !slot.Recalled
		recalled = recalled || slot.Recalled
	}
	release = recalled && (m.mutation == releaseAnyGrant || rejoined ||
		b.ownsOnly(g, func(s *Slot) bool { return s.Owner != b.Member || !s.Recalled }))
	return release, revoked || granted && !recalled
}

// reconcile assigns the shards of an edited group, and records what the answer tells a member: either
// to release shards, or to take its new ones. Both are told in a new epoch.
func (m *machine) reconcile(g *Group, b *Beat, release bool) *Group {
	id := b.Member
	for slot := range g.slotsOf(id) {
		if release && slot.Recalled {
			*slot = Slot{Next: slot.Next}
		}
	}
	m.finish(g).touch(id)
	var recalled, revoked bool
	for slot := range g.slotsOf(id) {
		revoked = revoked || slot.Next != "" && !slot.Recalled
		slot.Recalled = slot.Next != ""
		recalled = recalled || slot.Recalled
	}
	if recalled && !revoked && b.Epoch != EpochJoin {
		return g
	}
	g.Epoch = max(g.Epoch+1, 1)
	state := &g.member(id).Incremental
	state.Previous, state.Epoch = b.Epoch, g.Epoch
	for slot := range g.slotsOf(id) {
		if !recalled {
			slot.Epoch = cmp.Or(slot.Epoch, g.Epoch)
		}
	}
	return g
}

// depart removes a member, or notes that a static one has stopped processing.
func (m *machine) depart(now time.Time, b *Beat) *Group {
	g := m.edit(b.Group)
	if b.Epoch == EpochLeave {
		g.removeMember(b.Member)
		return m.finish(g)
	}
	m.timers[b.Group][b.Member].session = now.Add(incrementalSession)
	g.markAway(b.Member)
	return m.finish(g)
}

// markAway notes that a static member keeps its shards, but processes none of them.
func (g *Group) markAway(id string) {
	state := &g.member(id).Incremental
	state.Epoch, state.Previous = EpochAway, 0
	for slot := range g.slotsOf(id) {
		slot.Epoch, slot.Recalled = 0, false
	}
}

// dismissIncremental removes members for an administrator, and returns for each why it was not removed.
func (m *machine) dismissIncremental(name Name, leavers []Leaver, guard Guard) (next *Group, refusals []error) {
	g := m.edit(name)
	for _, l := range leavers {
		if holder := g.instance(l.Instance); holder != nil && l.Member == "" {
			l.Member = holder.ID
		}
		b := Beat{Group: name, Member: l.Member, Instance: l.Instance, Epoch: EpochLeave, Guard: guard}
		_, err := b.identify(g)
		if err == nil && l.Member != formerMembers {
			g.removeMember(l.Member)
			next = g
		}
		refusals = append(refusals, err)
	}
	m.finish(g)
	return next, refusals
}

// checkEpoch allows a member's commit in its current epoch, and in an earlier one since which it has
// owned all the shards.
func (g *Group) checkEpoch(r ClassicCommit) error {
	member := g.member(r.Member)
	if member == nil || member.Incremental.Epoch <= 0 {
		return unknownMember(r.Group, printable(r.Member))
	}
	lacks := func(grant Grant) bool {
		s := g.stream(grant.Stream)
		if s == nil || int(grant.Shard) >= len(s.Shards) {
			return true
		}
		slot := s.Shards[grant.Shard]
		return slot.Owner != r.Member || slot.Epoch == 0 || slot.Epoch > r.Generation
	}
	if epoch := member.Incremental.Epoch; r.Generation > epoch || r.Generation < epoch && slices.ContainsFunc(r.Shards, lacks) {
		if member.IsClassic() {
			return ErrWrongGeneration
		}
		return ErrStaleEpoch
	}
	return nil
}
