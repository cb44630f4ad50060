package group

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has the state and the operation of the incremental protocol, which is Kafka's KIP-848.

const (
	incrementalSession = 45 * time.Second
	// A member sends heartbeats at the short interval while shards move.
	beatInterval, shortBeatInterval = 5 * time.Second, 500 * time.Millisecond
	// maxIncrementalBytes bounds what this protocol adds to the members in a group's record.
	maxIncrementalBytes = 768 << 10
	maxPattern          = 4096
)

// The epochs of a [Beat] that are no member's.
const (
	EpochJoin  = 0
	EpochLeave = -1
	EpochAway  = -2 // A static member stops, and keeps its shards for one session timeout.
)

// The assignors.
const (
	Uniform = "uniform"
	Range   = "range"
)

// The errors of the incremental protocol.
var (
	// ErrFencedEpoch tells a member to give up its shards and join again.
	ErrFencedEpoch = meta.Errorf(ErrUnknownMember, "the epoch is not the member's: give up all partitions and join again")
	// ErrStaleEpoch refuses a commit. The member may repeat it with its next epoch.
	ErrStaleEpoch = meta.Errorf(ErrNotAssigned, "the member did not own the partitions in the epoch of the commit")
	// ErrInstanceInUse refuses a static member whose predecessor has neither stopped nor expired.
	ErrInstanceInUse = meta.Errorf(ErrInUse, "a member with this instance id is still in the group: stop it, or wait 45s until it expires")
	// ErrAssignor refuses the name of an assignor.
	ErrAssignor = meta.Invalidf("the assignor is not supported: use uniform or range")
)

// Subscription is what a member asks to read. The streams need not exist.
type Subscription struct {
	Names   []string `json:"names,omitempty"` // Sorted.
	Pattern string   `json:"pattern,omitempty"`
}

func (s Subscription) equal(o Subscription) bool {
	return s.Pattern == o.Pattern && slices.Equal(s.Names, o.Names)
}

// IncrementalState is the part of a [Member] that belongs to the incremental protocol.
type IncrementalState struct {
	Subscription
	Epoch    int32   `json:"epoch"`
	Previous int32   `json:"previous,omitempty"` // The epoch before that.
	Instance string  `json:"instance,omitempty"`
	Host     string  `json:"host,omitempty"`
	Assignor string  `json:"assignor,omitempty"`
	Offers   []Offer `json:"offers,omitempty"` // Only a classic member has them. They are of format level 4.
}

// Holding is some shards of one stream.
type Holding struct {
	Stream      string
	Incarnation meta.Incarnation
	Shards      []uint32
}

// Beat is the only request of a member. A nil or zero field means that its value is unchanged.
type Beat struct {
	Group                          Name
	Member, Instance, Client, Host string
	Epoch                          int32
	ReleaseTimeout                 time.Duration
	Names                          []string
	Pattern                        *string
	Assignor                       string

	// Owned returns the shards of a stream that the member is processing, sorted.
	Owned func(stream string, incarnation meta.Incarnation) []uint32

	Guard Guard // It is given the member that the request would change.
	// Match returns the names that a pattern matches.
	Match func(pattern string, changed bool) ([]string, error)
	// Resolve returns the streams that have some sorted names. Changed says that the subscription is new.
	Resolve func(names []string, changed bool) ([]StreamState, error)
	// Claims is used if the request turns a classic group into an incremental one.
	Claims Claims

	// The request of a classic member has offers and a session timeout if it joins.
	classic bool
	offers  []Offer
	session time.Duration
	// The version of the classic group that the request converts, and the streams of its members.
	classicVersion uint64
	classicStreams []StreamState

	resolved *Subscription // The subscription of the following streams, or nil if they are not known.
	found    []StreamState
	streams  []StreamState // What the group can hold of found.
	// The streams that the group cannot hold in full, and the matches that were too many to look up.
	surplus, skipped []string
}

// BeatResult answers a [Beat].
type BeatResult struct {
	Member   string
	Epoch    int32
	Interval time.Duration
	Assigned []Holding
	Reported bool // The member has confirmed that it owns exactly those shards.
	Rejoin   bool // A classic member must join again.
}

func (b *Beat) normalize() error {
	if b.classic { // It was checked by the rules of its own protocol.
		return nil
	}
	b.Client, b.Host = printable(b.Client), printable(b.Host)
	if b.Member == "" && b.Epoch == EpochJoin {
		b.Member = rand.Text()
	}
	slices.Sort(b.Names)
	b.Names = slices.Compact(b.Names)
	switch {
	case b.Member == "" || b.Member == formerMembers || textBytes(b.Member) > maxMemberID:
		return meta.Invalidf("the member id is missing or too long: use a UUID")
	case b.Epoch < EpochAway, b.Epoch == EpochAway && b.Instance == "":
		return meta.Invalidf("epoch %d is not valid for this member", b.Epoch)
	case b.Epoch == EpochJoin && (b.ReleaseTimeout <= 0 || b.Names == nil && b.Pattern == nil):
		return meta.Invalidf("a member that joins needs a rebalance timeout and a subscription")
	case b.Assignor != "" && b.Assignor != Uniform && b.Assignor != Range:
		return ErrAssignor
	case len(b.Names) > MaxClassicStreams || b.Pattern != nil && len(*b.Pattern) > maxPattern:
		return meta.Errorf(ErrFull, "a subscription has at most %d names and a pattern of %d bytes: use several groups",
			MaxClassicStreams, maxPattern)
	case b.Epoch == EpochJoin:
		b.Owned = func(string, meta.Incarnation) []uint32 { return nil }
	}
	return cmp.Or(checkLabel("member id", b.Member), checkLabel("instance id", b.Instance))
}

// subscription returns that of a member, which may be nil, after the request.
func (b *Beat) subscription(m *Member) (s Subscription) {
	if m != nil && b.Epoch != EpochJoin {
		s = m.Incremental.Subscription
	}
	if b.Names != nil {
		s.Names = b.Names
	}
	if b.Pattern != nil {
		s.Pattern = *b.Pattern
	}
	return s
}

// resubscribes reports whether the request joins, or changes the subscription of its member.
func (b *Beat) resubscribes(m *Member) bool {
	return b.Epoch == EpochJoin || !b.subscription(m).equal(m.Incremental.Subscription)
}

// Beat adds a member to a group, keeps it there or removes it.
func (c *Coordinator) Beat(ctx context.Context, b Beat) (out BeatResult, _ error) {
	if err := b.normalize(); err != nil {
		return out, err
	}
	if err := c.resolve(ctx, &b); err != nil {
		return out, err
	}
	gained := 0
	beat := func(m *machine) (next *Group, err error) {
		next, out, err = m.beat(c.now(), &b)
		if next != nil {
			gained = len(next.Members) + len(next.ClassicMembers()) - len(m.timers[b.Group]) - len(m.groups[b.Group].ClassicMembers())
		}
		return next, err
	}
	p := c.partition(b.Group)
	err := p.stepWithSpace(ctx, b.Group, beat)
	if errors.Is(err, ErrFull) {
		if _, err = c.Get(ctx, b.Group); err == nil { // This removes the streams that are deleted.
			err = p.stepWithSpace(ctx, b.Group, beat)
		}
	}
	if err != nil {
		return BeatResult{}, err
	}
	if surplus := slices.Concat(b.surplus, b.skipped); len(surplus) > 0 && !c.dropDeleted(ctx, b.Group) {
		c.reportSurplus(b.Group, "streams", len(surplus), "first", surplus[0])
	}
	c.metrics.joined.Add(float64(max(gained, 0)))
	c.metrics.left.Add(float64(max(-gained, 0)))
	return out, nil
}

// resolve looks up the streams of a request, which cannot be done under the partition's lock.
func (c *Coordinator) resolve(ctx context.Context, b *Beat) error {
	if b.Epoch < 0 {
		return nil
	}
	g, err := c.View(ctx, b.Group)
	if err != nil {
		return err
	}
	var member *Member
	if b.converts() && len(g.ClassicMembers()) > 0 {
		err = b.resolveClassic(g)
	} else {
		member, err = b.identify(g)
	}
	if err != nil {
		return err
	}
	s, changed := b.subscription(member), b.resubscribes(member)
	var names []string
	if s.Pattern != "" {
		names, err = b.Match(s.Pattern, changed)
	}
	if errors.Is(err, ErrFull) && !changed {
		c.reportSurplus(b.Group, "error", err)
		names, err = member.Streams, nil
	}
	if err == nil {
		names, b.skipped = g.limitMatches(names)
		names = append(names, s.Names...)
		slices.Sort(names)
		b.found, err = b.Resolve(slices.Compact(names), changed)
	}
	if err == nil {
		b.resolved = &s
	} else if changed {
		return err
	}
	return nil // A catalog that is away must not end the session.
}

// IncrementalMembers returns the members of an incremental group. The group may be nil.
func (g *Group) IncrementalMembers() []Member {
	if g == nil || g.Protocol != Incremental {
		return nil
	}
	return g.Members
}

// Guarded returns what a [Guard] needs to know of a member.
func (m *Member) Guarded() ClassicMember {
	return ClassicMember{ID: m.ID, Streams: append(append([]string{}, m.Streams...), m.Incremental.Names...)}
}

// Assigned returns the shards that a member was told to process, and not to release.
func (g *Group) Assigned(member string) []Holding {
	return g.holdings(func(s *Slot) bool { return s.Owner == member && s.Epoch != 0 && !s.Recalled })
}

// Target returns the shards that a member will have when no shard moves any more.
func (g *Group) Target(member string) []Holding {
	all := g.holdings(func(s *Slot) bool { return cmp.Or(s.Next, s.Owner) == member })
	return slices.DeleteFunc(all, func(h Holding) bool { return !g.member(member).reads(h.Stream) })
}

// Moving reports whether a shard of an incremental group is on its way to a member.
func (g *Group) Moving() bool {
	return g.holdings(func(s *Slot) bool { return s.Next != "" || s.Owner != "" && s.Epoch == 0 }) != nil
}

func (g *Group) holdings(match func(*Slot) bool) (all []Holding) {
	for _, s := range g.Streams {
		h := Holding{Stream: s.Name, Incarnation: s.Incarnation}
		for i := range s.Shards {
			if match(&s.Shards[i]) {
				h.Shards = append(h.Shards, uint32(i))
			}
		}
		if h.Shards != nil {
			all = append(all, h)
		}
	}
	return all
}

// Assignor returns the assignor that most members ask for.
func (g *Group) Assignor() string {
	votes := map[string]int{}
	for _, m := range g.IncrementalMembers() {
		votes[m.Incremental.Assignor]++
	}
	if votes[Range] > votes[Uniform] {
		return Range
	}
	return Uniform
}
