package groupapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/security/access"
)

// renewTimeout is the time after which a heartbeat looks up no further stream.
const renewTimeout = 250 * time.Millisecond

// Classic holds the operations on the groups of Kafka clients. They run only on
// the group's coordinator, and fail with [api.ClassNotLeader] elsewhere.
//
// Classic members see each other's subscriptions, and any of them may assign the work of all. So a caller
// needs the verb consume on the streams of all members to join or describe a group. Where those
// are not known, it needs the verb on the namespace, or a scope for the group.
type Classic struct{ *state }

// The types of the classic protocol. Stream names in them are within the group's namespace.
type (
	GroupName     = group.Name
	ClassicJoin   = group.ClassicJoin // The operation sets its Guard.
	ClassicSync   = group.ClassicSync // The operation sets its Guard.
	ClassicCaller = group.ClassicCaller
	ClassicMember = group.ClassicMember
	Offer         = group.Offer
	Share         = group.Share
	Joined        = group.Joined
	Synced        = group.Synced
	Leaver        = group.Leaver
	Ticket        = group.Ticket
	GroupPhase    = group.Phase
)

// The phases and limits of a classic group.
const (
	GroupEmpty   = group.Empty
	GroupJoining = group.Joining
	GroupSyncing = group.Syncing
	GroupStable  = group.Stable

	MaxOffers         = group.MaxOffers
	MaxClassicStreams = group.MaxClassicStreams
)

// The errors of the classic protocol that their class does not tell apart.
var (
	ErrMemberIDRequired   = group.ErrMemberIDRequired
	ErrRebalancing        = group.ErrRebalancing
	ErrInstanceFenced     = group.ErrFenced
	ErrInconsistentOffers = group.ErrInconsistent
	ErrSessionTimeout     = group.ErrSessionTimeout
	ErrGroupFull          = group.ErrFull
	ErrNoGroup            = group.ErrNoGroup
	ErrGroupName          = meta.Invalidf("the group's name is not valid")
	ErrMetadataTooLarge   = meta.Invalidf("the metadata of a position is too large")
)

// authorizeClassic lets a caller name a group. It allows nothing on the group.
func (s Classic) authorizeClassic(ctx context.Context, by api.Caller, name GroupName) error {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, name.Namespace); err != nil {
		return err
	}
	if err := meta.ValidateGroup(name.Group); err != nil {
		return meta.Errorf(ErrGroupName, "%w", err)
	}
	return s.core.AuthorizeGroup(ctx, by, name.Namespace, name.Group)
}

// guard returns the check of a caller that has passed authorizeClassic. Its refusal names no
// stream, because the streams may be those of other members.
func (s Classic) guard(ctx context.Context, by api.Caller, name GroupName) group.Guard {
	ctx = access.Continuing(ctx) // The authorizer then answers from memory.
	return func(members []ClassicMember) error {
		allowed, err := s.mayConsume(ctx, by, name, "")
		if allowed || err != nil {
			return err
		}
		streams, known := group.Subscriptions(members)
		allowed = known && len(streams) > 0 || s.hasScopeFor(ctx, by, name)
		for i := 0; allowed && i < len(streams); i++ {
			allowed, err = s.mayConsume(ctx, by, name, streams[i])
		}
		if allowed || err != nil {
			return err
		}
		return meta.Errorf(meta.ErrDenied, "group %s needs a token that may consume every stream of its members and, if they name none, has the scope group:%[1]s or may consume the whole namespace", name)
	}
}

// memberGuard is guard for a request that affects only the member that it names. A member without
// streams has been admitted through those of the others.
func (s Classic) memberGuard(ctx context.Context, by api.Caller, name GroupName) group.Guard {
	guard := s.guard(ctx, by, name)
	return func(members []ClassicMember) error {
		if m := members[0]; len(members) == 1 && m.Streams != nil && len(m.Streams) == 0 {
			return nil
		}
		return guard(members)
	}
}

// untilDrained returns a context for a request that waits for other members.
func (s Classic) untilDrained(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.core.Draining, func() { cancel(api.ErrStopping) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// Coordinator is the broker that serves a group, or the reason why none is known.
type Coordinator struct {
	Broker meta.BrokerID
	Err    error
}

// Locate returns the coordinator of each group, whether it exists or not. It wakes no shard.
func (s Classic) Locate(ctx context.Context, by api.Caller, namespace string, groups []string) ([]Coordinator, error) {
	by = by.Unthrottled() // A member that cannot find its coordinator expires.
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	var wanted [group.Partitions]bool
	for _, name := range groups {
		wanted[GroupName{Group: name}.Partition()] = true
	}
	found, _ := api.InParallel(group.Partitions, func(i int) (c Coordinator, _ error) { // No call returns an error.
		if wanted[i] {
			c.Broker, c.Err = s.groupLog.Leader(ctx, uint32(i), true)
		}
		return c, nil
	})
	out := make([]Coordinator, len(groups))
	for i, name := range groups {
		out[i] = found[GroupName{Group: name}.Partition()]
	}
	return out, nil
}

// Join returns when the member has a place in a generation of the group, which it creates if
// necessary. With [ErrMemberIDRequired] the result has the id to use.
func (s Classic) Join(ctx context.Context, by api.Caller, r ClassicJoin) (Joined, error) {
	if r.Member.ID != "" {
		by = by.Unthrottled() // A namespace that is over its quota must not also lose its members.
	}
	if err := s.authorizeClassic(ctx, by, r.Group); err != nil {
		return Joined{}, err
	}
	for _, name := range r.Member.Streams {
		if err := r.Group.Stream(name).Validate(); err != nil {
			return Joined{}, err
		}
	}
	if err := s.authorizeJoin(ctx, by, r.Group); err != nil {
		return Joined{}, err
	}
	r.Guard = s.guard(ctx, by, r.Group)
	ctx, done := s.untilDrained(ctx)
	defer done()
	out, err := withGroupSpace(ctx, s, r.Group, func() (Joined, error) { return s.coordinator.JoinClassic(ctx, r) })
	if errors.Is(err, group.ErrIncremental) {
		return s.joinMixed(ctx, by, r)
	}
	return out, err
}

// Sync returns a member's share once the leader's assignment is durable.
func (s Classic) Sync(ctx context.Context, by api.Caller, r ClassicSync) (Synced, error) {
	by = by.Unthrottled()
	if err := s.authorizeClassic(ctx, by, r.Group); err != nil {
		return Synced{}, err
	}
	r.Guard = s.memberGuard(ctx, by, r.Group)
	ctx, done := s.untilDrained(ctx)
	defer done()
	return s.coordinator.SyncClassic(ctx, r)
}

// Heartbeat renews a member's session and the TTL of its streams.
func (s Classic) Heartbeat(ctx context.Context, by api.Caller, r ClassicCaller) error {
	by = by.Unthrottled()
	ctx, cancel := context.WithTimeout(access.Continuing(ctx), api.CoordinatorTimeout)
	defer cancel()
	if err := s.authorizeClassic(ctx, by, r.Group); err != nil {
		return err
	}
	var member ClassicMember
	guard := s.memberGuard(ctx, by, r.Group)
	err := s.coordinator.HeartbeatClassic(ctx, r, func(members []ClassicMember) error {
		member = members[0]
		return guard(members)
	})
	if errors.Is(err, group.ErrIncremental) {
		out, err := s.Beat(ctx, by, r.AsBeat())
		if out.Rejoin {
			return ErrRebalancing
		}
		return err
	}
	if err == nil || errors.Is(err, ErrRebalancing) {
		s.useAssigned(ctx, by, r.Group, &member)
	}
	return err
}

// useAssigned renews the TTL of a member's streams, because a client does not fetch while its application
// is busy. The order is random, so repeated calls reach all streams even if each runs out of time.
func (s Classic) useAssigned(ctx context.Context, by api.Caller, name GroupName, m *ClassicMember) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	for stream := range m.Share.Shards {
		if ctx.Err() != nil {
			return
		}
		if _, authorized := slices.BinarySearch(m.Streams, stream); !authorized {
			continue
		}
		if t, err := s.core.Resolve(ctx, by, access.Describe, name.Stream(stream), 0); err == nil {
			_ = s.core.Renew(ctx, &t) // The member learns of a delete when it fetches.
		}
	}
}

// Leave removes members. It returns for each of them nil, or why it was not removed.
func (s Classic) Leave(ctx context.Context, by api.Caller, name GroupName, leavers []Leaver) ([]error, error) {
	by = by.Unthrottled()
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	if err := s.authorizeClassic(ctx, by, name); err != nil {
		return nil, err
	}
	// An instance id, unlike a member id, can be guessed.
	byID, byInstance := s.memberGuard(ctx, by, name), s.guard(ctx, by, name)
	for _, l := range leavers {
		if l.Member == "" {
			return s.coordinator.LeaveClassic(ctx, name, leavers, byInstance)
		}
	}
	return s.coordinator.LeaveClassic(ctx, name, leavers, byID)
}
