package group

import (
	"cmp"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file lets classic members take part in an incremental group, and converts a group in both directions.

const (
	// consumerType is the type of the classic members that can take part.
	consumerType = "consumer"
	// streamsOffer is the offer of Kafka Streams, which cannot work without its own assignor.
	streamsOffer = "stream"
)

// ErrIncremental says that a classic request has met an incremental group. It may be repeated as a [Beat].
var ErrIncremental = meta.Errorf(ErrInconsistent, "the members of the group use group.protocol=consumer")

// Claims returns the shards that a classic member owned when it made an offer. It also reports whether the member's
// share holds nothing but shards.
type Claims func(metadata, share []byte) (owned map[string][]uint32, plain bool)

// IsClassic reports whether a member of an incremental group uses the classic protocol.
func (m *Member) IsClassic() bool { return len(m.Incremental.Offers) > 0 }

// classicPart returns the classic members of an incremental group.
func (g *Group) classicPart() (members []ClassicMember) {
	for _, m := range g.IncrementalMembers() {
		if s := m.Incremental; m.IsClassic() {
			members = append(members, ClassicMember{
				ID: m.ID, Instance: s.Instance, Client: m.Client, Host: s.Host, Offers: s.Offers, Streams: append([]string{}, s.Names...),
				SessionTimeout: m.SessionTimeout, RebalanceTimeout: m.ReleaseTimeout - beatInterval, Epoch: s.Epoch,
			})
		}
	}
	return members
}

// AsBeat returns the form of a request that has failed with [ErrIncremental].
func (j ClassicJoin) AsBeat() (Beat, error) {
	if err := j.normalize(); err != nil {
		return Beat{}, err
	}
	m := j.Member
	if j.Type != consumerType || m.Streams == nil || m.Offers[0].Name == streamsOffer {
		return Beat{}, ErrIncremental
	}
	b := Beat{
		Group: j.Group, Member: cmp.Or(m.ID, m.newID()), Instance: m.Instance, Client: m.Client, Host: m.Host, Names: m.Streams,
		ReleaseTimeout: m.RebalanceTimeout, Owned: func(stream string, _ meta.Incarnation) []uint32 { return j.Owned[stream] },
		classic: true, offers: m.Offers, session: m.SessionTimeout,
	}
	if m.ID != "" {
		b.Epoch = 1 // The member must exist. The request does not say in which epoch it is.
	}
	return b, nil
}

// AsBeat returns the form of a heartbeat that has failed with [ErrIncremental].
func (c ClassicCaller) AsBeat() Beat {
	return Beat{Group: c.Group, Member: c.Member, Instance: c.Instance, Epoch: c.Generation, classic: true}
}

// currentClassic returns the classic member of an incremental group that sends a heartbeat or asks for its share.
func (g *Group) currentClassic(c ClassicCaller, guard Guard) (*Member, error) {
	if c.Generation <= 0 { // These epochs would join or leave.
		return nil, unknownMember(c.Group, printable(c.Member))
	}
	b := c.AsBeat()
	b.Guard = guard
	return b.identify(g)
}

// syncMixed returns the shards that a classic member was given when it joined.
func (g *Group) syncMixed(r ClassicSync) (Synced, error) {
	member, err := g.currentClassic(r.ClassicCaller, r.Guard)
	if err != nil {
		return Synced{}, err
	}
	out := Synced{Type: consumerType, Protocol: *cmp.Or(r.Protocol, &member.Incremental.Offers[0].Name), Mixed: true}
	out.Share.Shards = map[string][]uint32{}
	for _, h := range g.Assigned(r.Member) {
		out.Share.Shards[h.Stream] = h.Shards
	}
	return out, nil
}

// beatClassic is beat for a classic member. It is told of grants and revocations only when it joins, and a heartbeat asks it to do so.
func (m *machine) beatClassic(now time.Time, b *Beat) (next *Group, out BeatResult, _ error) {
	g, joins := m.groups[b.Group], b.offers != nil
	member, err := b.identify(g)
	if err == nil && joins {
		err = g.admitOffers(b, member)
	}
	if err == nil && b.Epoch != EpochJoin {
		err = m.renew(now, b.Group, member)
	}
	if err != nil {
		return nil, out, err
	}
	if !joins && !slices.ContainsFunc(g.Members, func(m Member) bool { return !m.IsClassic() }) {
		return m.toClassic(b.Group), BeatResult{Rejoin: true}, nil
	}
	m.fit(g, b, member)
	if joins && b.resolved != nil || b.changes(g, member) {
		if next, err = m.subscribe(m.edit(b.Group), b, member); err != nil {
			return nil, out, err
		}
		g = m.finish(next)
	}
	if !joins {
		for slot := range g.slotsOf(b.Member) {
			out.Rejoin = out.Rejoin || slot.Epoch == 0 || slot.Next != ""
		}
		return next, out, nil
	}
	next = m.reconcile(cmp.Or(next, m.edit(b.Group)), b, false)
	if release, _ := m.pending(next, b, false); release { // An eager member has released everything before it joins.
		m.reconcile(next, b, true)
		if t := m.timers[b.Group][b.Member]; t != nil {
			t.release = time.Time{}
		}
	}
	return next, BeatResult{Member: b.Member, Epoch: next.member(b.Member).Incremental.Epoch}, nil
}

// admitOffers makes sure that the classic members can go on together when the others have left. Former may be nil.
func (g *Group) admitOffers(b *Beat, former *Member) error {
	others := slices.DeleteFunc(g.classicPart(), func(o ClassicMember) bool { return former != nil && o.ID == former.ID })
	if err := b.Guard(append(others, ClassicMember{Streams: b.Names})); err != nil {
		return err
	}
	if !slices.ContainsFunc(b.offers, func(o Offer) bool { return supported(others, o.Name) }) {
		return ErrInconsistent
	}
	return nil
}

// toClassic returns the version in which the members, which are all classic, assign the work themselves again.
func (m *machine) toClassic(name Name) *Group {
	g := m.edit(name)
	g.Classic = &ClassicState{Phase: Joining, Generation: g.Epoch, Type: consumerType, Members: g.classicPart()}
	g.Protocol, g.Members = Classic, nil
	for _, s := range g.Streams {
		clear(s.Shards)
	}
	return g
}

// errUnsettled makes a client wait, because the owners of shards are not known during a classic rebalance.
var errUnsettled = meta.Errorf(meta.ErrConflict, "the classic members of the group are rebalancing: try again")

// converts reports whether the request may turn a classic group into an incremental one.
func (b *Beat) converts() bool { return b.Epoch == EpochJoin && !b.classic }

// resolveClassic checks that a request can convert a classic group, and looks up the streams of its members.
func (b *Beat) resolveClassic(g *Group) (err error) {
	s := g.Classic
	if err := b.Guard(s.Members); err != nil {
		return err
	}
	names, known := Subscriptions(s.Members)
	switch {
	case !known || s.Type != consumerType:
		return errOtherProtocol(b.Group, "are not consumers: use another group")
	case s.Phase != Stable:
		return errUnsettled
	}
	b.classicVersion = g.Generation
	b.classicStreams, err = b.Resolve(names, true)
	return err
}

// toIncremental returns an edited group in which the members of a classic one keep their shards and their generation.
func (m *machine) toIncremental(b *Beat) (*Group, error) {
	if g := m.groups[b.Group]; g == nil || g.Generation != b.classicVersion || m.classic[b.Group].round != nil {
		return nil, errUnsettled
	}
	g := m.edit(b.Group)
	s := g.Classic
	g.Protocol, g.Classic, g.Epoch = Incremental, nil, max(g.Epoch, s.Generation)
	for _, stream := range b.classicStreams {
		_ = m.addStream(g, stream) // It fails only if the group has a later incarnation.
	}
	for _, c := range s.Members {
		g.Members = append(g.Members, Member{
			ID: c.ID, Client: c.Client, Generation: g.Generation, SessionTimeout: c.SessionTimeout, ReleaseTimeout: c.RebalanceTimeout + beatInterval,
			Streams: slices.DeleteFunc(slices.Clone(c.Streams), func(name string) bool { return g.stream(name) == nil }),
			Incremental: IncrementalState{
				Subscription: Subscription{Names: c.Streams}, Epoch: s.Generation, Instance: c.Instance, Host: c.Host, Offers: c.Offers,
			},
		})
		g.occupy(c.Share.Shards, Slot{Owner: c.ID, Generation: g.Generation, Epoch: s.Generation})
	}
	for _, c := range s.Members { // A cooperative member may still be releasing shards that no share has.
		metadata, _ := c.Metadata(s.Protocol)
		owned, plain := b.Claims(metadata, c.Share.Data)
		if !plain {
			return nil, errOtherProtocol(b.Group, "use an assignor with its own data: stop them all first")
		}
		g.occupy(owned, Slot{Owner: c.ID, Generation: g.Generation, Epoch: s.Generation, Next: c.ID, Recalled: true})
	}
	return g, nil
}

// occupy sets the slots of those shards that exist and have no owner.
func (g *Group) occupy(shards map[string][]uint32, slot Slot) {
	for name, numbers := range shards {
		s := g.stream(name)
		for _, n := range numbers {
			if s != nil && int(n) < len(s.Shards) && s.Shards[n].Owner == "" {
				s.Shards[n] = slot
			}
		}
	}
}
