package groupapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	// refreshTimeout is how long a heartbeat looks for changes of the streams of an unchanged subscription.
	refreshTimeout = 2 * time.Second
	// flatNamesAge is how old the names may be with which an unchanged pattern is compared.
	flatNamesAge = 5 * time.Second
	// maxFlatNames bounds the streams that a pattern is compared with.
	maxFlatNames = 100_000
)

// The types of the incremental protocol, in which the coordinator assigns the shards to Kafka clients.
type (
	Beat       = group.Beat // The operation sets its Guard, Match and Resolve.
	BeatResult = group.BeatResult
	Holding    = group.Holding
)

// The errors of the incremental protocol that their class does not tell apart.
var (
	ErrFencedEpoch   = group.ErrFencedEpoch
	ErrStaleEpoch    = group.ErrStaleEpoch
	ErrInstanceInUse = group.ErrInstanceInUse
	ErrAssignor      = group.ErrAssignor
	ErrPattern       = meta.Invalidf("the pattern is not valid")
)

// Beat adds a member to a group, keeps it there or removes it. The caller needs the verb consume on
// the member's own streams.
func (s Classic) Beat(ctx context.Context, by api.Caller, r Beat) (BeatResult, error) {
	if r.Epoch != group.EpochJoin {
		ctx = access.Continuing(ctx)
		by = by.Unthrottled()
	}
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	if err := s.authorizeClassic(ctx, by, r.Group); err != nil {
		return BeatResult{}, err
	}
	if r.Epoch == group.EpochJoin {
		if err := s.requireConsumer(ctx, by, r.Group); err != nil {
			return BeatResult{}, err
		}
		if err := s.authorizeJoin(ctx, by, r.Group); err != nil {
			return BeatResult{}, err
		}
	}
	r.Guard = s.memberGuard(ctx, by, r.Group)
	refresh, stop := context.WithTimeout(ctx, refreshTimeout)
	defer stop()
	lookup := func(changed bool) context.Context {
		if changed {
			return ctx
		}
		return refresh
	}
	r.Match = func(pattern string, changed bool) ([]string, error) {
		return s.matching(lookup(changed), by, r.Group.Namespace, pattern, changed)
	}
	r.Resolve = func(names []string, changed bool) ([]group.StreamState, error) {
		return s.subscribed(lookup(changed), by, r.Group, names, changed)
	}
	return withGroupSpace(ctx, s, r.Group, func() (BeatResult, error) { return s.coordinator.Beat(ctx, r) })
}

// joinMixed is [Classic.Join] for an incremental group. The coordinator assigns the shards, so no member leads.
func (s Classic) joinMixed(ctx context.Context, by api.Caller, r ClassicJoin) (Joined, error) {
	beat, err := r.AsBeat()
	if err != nil {
		return Joined{}, err
	}
	out, err := s.Beat(ctx, by.Unthrottled(), beat)
	return Joined{Member: out.Member, Generation: out.Epoch, Type: r.Type, Protocol: r.Member.Offers[0].Name}, err
}

// requireConsumer refuses a caller that may consume nothing in a namespace, and has no scope for the group. It could
// otherwise occupy any group with an empty subscription.
func (s Classic) requireConsumer(ctx context.Context, by api.Caller, name GroupName) error {
	if s.core.Authority.AllowsSome(ctx, by.Principal, access.Consume, name.Namespace) || s.hasScopeFor(ctx, by, name) {
		return nil
	}
	return s.core.Authorize(ctx, by, access.Action{Verb: access.Consume, Namespace: name.Namespace})
}

// subscribed returns the existing streams of a subscription, and renews their TTL.
func (s Classic) subscribed(ctx context.Context, by api.Caller, name GroupName, names []string, changed bool) ([]group.StreamState, error) {
	streams, err := api.InParallel(len(names), func(i int) (group.StreamState, error) {
		t, err := s.findPositions(ctx, by, name, names[i], nil, changed)
		if err == nil {
			err = s.core.Renew(ctx, &t)
		}
		if api.IsGone(err) {
			return group.StreamState{}, nil
		}
		return group.StreamState{Name: names[i], Incarnation: t.Incarnation, Shards: t.Shards}, err
	})
	return slices.DeleteFunc(streams, func(s group.StreamState) bool { return s.Name == "" }), err
}

// matching returns the streams without a "/" whose whole names match, and that the caller may read and consume.
func (s Classic) matching(ctx context.Context, by api.Caller, namespace, pattern string, fresh bool) (names []string, _ error) {
	whole, err := api.CompilePattern(pattern)
	if err != nil {
		return nil, meta.Errorf(ErrPattern, "the pattern is not valid in the syntax of RE2: %v", err)
	}
	allows, err := s.core.Authority.Rights(ctx, by.Principal)
	if err != nil {
		return nil, err
	}
	all, err := s.listFlatNames(ctx, namespace, fresh)
	for i := 0; i < len(all) && ctx.Err() == nil; i++ {
		may := func(verb access.Verb) bool {
			return allows(access.Action{Verb: verb, Namespace: namespace, Stream: all[i]})
		}
		if may(access.Read) && may(access.Consume) && whole.MatchString(all[i]) {
			names = append(names, all[i])
		}
	}
	return names, cmp.Or(err, ctx.Err())
}

func (s Classic) listFlatNames(ctx context.Context, namespace string, fresh bool) (names []string, _ error) {
	if cached, ok := s.flatNames.Get(namespace); ok && !fresh {
		return cached, nil
	}
	for row, err := range s.catalog.Streams().Flat(ctx, namespace) {
		if err != nil {
			return nil, err
		}
		if len(names) == maxFlatNames {
			return nil, meta.Errorf(ErrGroupFull, "namespace %s has more than %d topics: subscribe by name", namespace, maxFlatNames)
		}
		names = append(names, row.Name.Name)
	}
	s.flatNames.Put(namespace, names)
	return names, nil
}

// showIncremental returns an incremental group with all its members, or [ErrNoGroup] unless the caller
// may consume all their streams.
func (s Classic) showIncremental(ctx context.Context, by api.Caller, g *group.Group) (ClassicGroup, error) {
	var members []ClassicMember
	for i := range g.Members {
		members = append(members, g.Members[i].Guarded())
	}
	if err := s.reveal(ctx, by, g.Name, members); err != nil {
		return ClassicGroup{}, err
	}
	for i := range members {
		m := &g.Members[i]
		members[i] = ClassicMember{ID: m.ID, Instance: m.Incremental.Instance, Client: m.Client, Streams: m.Streams}
		members[i].Share.Shards = map[string][]uint32{}
		for _, h := range g.Assigned(m.ID) {
			members[i].Share.Shards[h.Stream] = h.Shards
		}
	}
	state := group.ClassicState{Phase: GroupStable, Members: members}
	return ClassicGroup{Name: g.Name.Group, Native: true, Incremental: g, ClassicState: state}, nil
}
