package groupapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/security/access"
)

const (
	maxHeartbeatWait = 30 * time.Second
	// modeCheckTimeout bounds how long a join looks for a queue of the same name.
	modeCheckTimeout = time.Second
)

// Consumers holds the operations on consumer groups with members. Each needs the verb consume on
// every stream that it touches, and runs on the group's coordinator or on a shard's leader.
type Consumers struct{ *state }

// Forwarder runs these operations on another broker; see [api.CallBroker].
type Forwarder interface {
	CommitPositions(context.Context, CommitRequest) ([]Position, error)
	ListPositions(context.Context, PositionsRequest) ([]Position, error)
	JoinGroup(context.Context, JoinRequest) (Member, error)
	Heartbeat(context.Context, HeartbeatRequest) (Member, error)
	LeaveGroup(context.Context, MemberRef) error
	StampCommits(context.Context, StampRequest) ([]Stamp, error)
	CommitShards(context.Context, MemberCommitRequest) ([]Progress, error)
	GetProgress(context.Context, ProgressRequest) ([]Progress, error)
	DescribeGroup(context.Context, GroupRef) (ConsumerGroup, error)
	ListGroups(context.Context, ListGroupsRequest) ([]ConsumerGroup, error)
	DeleteGroup(context.Context, GroupRef) (positions int, _ error)
	CallGroupShard(context.Context, GroupShardCall) (StoredPosition, error)
}

// GroupRef names a group, and streams in its namespace, as the client wrote them.
type GroupRef struct {
	Group   string // "namespace/group", or "group" in the default namespace.
	Streams []string
}

// MemberRef names a member, with the streams that it joined with.
type MemberRef struct {
	GroupRef
	Member string
}

// Grant is a member's ownership of a shard. The stream's name includes its namespace.
type Grant group.Grant

// Member is a member of a group and the shards that it owns. Stream names include the namespace.
type Member struct {
	ID, Client        string
	Generation        uint64 // In which the assignment last changed.
	SessionTimeout    time.Duration
	Streams           []string
	Incarnations      []meta.Incarnation // Of Streams.
	InitialShards     []uint32           // Likewise; see [group.Stream.Initial].
	Assigned, Revoked []Grant
}

// memberOf converts an assignment, and leaves out the streams that are not visible.
func memberOf(name group.Name, a group.Assignment, visible func(stream string) bool) Member {
	m := Member{ID: a.ID, Client: a.Client, Generation: a.Generation, SessionTimeout: a.SessionTimeout}
	for i, stream := range a.Streams {
		if visible(stream) {
			m.Streams, m.Incarnations = append(m.Streams, name.Stream(stream).String()), append(m.Incarnations, a.Incarnations[i])
			m.InitialShards = append(m.InitialShards, a.InitialShards[i])
		}
	}
	convert := func(grants []group.Grant) (out []Grant) {
		for _, g := range grants {
			if visible(g.Stream) {
				out = append(out, Grant{name.Stream(g.Stream).String(), g.Shard, g.Generation})
			}
		}
		return out
	}
	m.Assigned, m.Revoked = convert(a.Assigned), convert(a.Revoked)
	return m
}

func anyStream(string) bool { return true }

// authorizeGroup parses and authorizes a reference. It returns the names of the streams within
// the group's namespace.
func (c *state) authorizeGroup(ctx context.Context, by api.Caller, ref GroupRef) (name group.Name, streams []string, err error) {
	if name, err = group.ParseName(ref.Group); err != nil {
		return name, nil, err
	}
	if err := c.core.AuthorizeNamespace(ctx, by, access.Describe, name.Namespace); err != nil {
		return name, nil, err
	}
	if err := c.core.AuthorizeGroup(ctx, by, name.Namespace, name.Group); err != nil {
		return name, nil, err
	}
	if len(ref.Streams) > group.MaxStreams {
		return name, nil, meta.Invalidf("the request names %d streams: the maximum is %d", len(ref.Streams), group.MaxStreams)
	}
	for _, text := range ref.Streams {
		stream, _, err := c.core.AuthorizeStream(ctx, by, access.Consume, api.StreamRef{Name: text})
		if err != nil {
			return name, nil, err
		}
		if stream.Namespace != name.Namespace {
			return name, nil, meta.Invalidf("group %s cannot read stream %s, which is in another namespace: use the group %s/%s", name, stream, stream.Namespace, name.Group)
		}
		if err := c.core.AuthorizeGroupOn(ctx, by, stream, name.Group); err != nil {
			return name, nil, err
		}
		streams = append(streams, stream.Name)
	}
	return name, streams, nil
}

func (c *state) authorizeMember(ctx context.Context, by api.Caller, ref MemberRef) (group.Caller, error) {
	name, streams, err := c.authorizeGroup(ctx, by, ref.GroupRef)
	if err == nil && len(streams) == 0 {
		err = meta.Invalidf("the request names no streams: name those that the member reads")
	}
	return group.Caller{Group: name, Member: ref.Member, Streams: streams}, cmp.Or(err, group.ValidateMemberID(ref.Member))
}

// JoinRequest adds a member to a group. The broker chooses an id if it has none.
type JoinRequest struct {
	MemberRef
	Incarnations []meta.Incarnation // If not empty, the incarnation that each stream must have.
	Client       string
	// Zero timeouts select the defaults.
	SessionTimeout, ReleaseTimeout time.Duration
}

// Join adds a member to a group, which it creates if necessary.
func (s Consumers) Join(ctx context.Context, by api.Caller, r JoinRequest) (out Member, err error) {
	defer s.core.Complete(ctx, &err)
	r.Member = cmp.Or(r.Member, strings.ToLower(rand.Text()))
	caller, err := s.authorizeMember(ctx, by, r.MemberRef)
	if err != nil {
		return out, err
	}
	if n := len(r.Incarnations); n != 0 && n != len(r.Streams) {
		return out, meta.Invalidf("the request has %d incarnations for %d streams: give one for each stream, or none", n, len(r.Streams))
	}
	join := group.Join{Group: caller.Group, Member: r.Member, Client: r.Client, SessionTimeout: r.SessionTimeout, ReleaseTimeout: r.ReleaseTimeout}
	var targets []api.Target
	for i, stream := range caller.Streams {
		var want meta.Incarnation
		if len(r.Incarnations) > 0 {
			want = r.Incarnations[i]
		}
		s.broker.Streams().Forget(caller.Group.Stream(stream)) // A member must not join a deleted stream.
		t, err := s.core.Resolve(ctx, by, access.Consume, caller.Group.Stream(stream), want)
		if err != nil {
			return out, err
		}
		targets = append(targets, t)
		join.Streams = append(join.Streams, group.StreamState{Name: stream, Incarnation: t.Incarnation, Shards: t.Shards})
	}
	if !by.NoForwarding { // Otherwise the first broker has checked.
		if err := s.refuseQueues(ctx, by, caller.Group, targets); err != nil {
			return out, err
		}
	}
	a, err := withGroupMemory(ctx, s.state, caller.Group, func() (group.Assignment, error) {
		if err := s.authorizeJoin(ctx, by, caller.Group); err != nil {
			return group.Assignment{}, err
		}
		return s.coordinator.Join(ctx, join)
	})
	return api.OrForward(s.core, by, memberOf(caller.Group, a, anyStream), err, func(to Forwarder) (Member, error) { return to.JoinGroup(ctx, r) })
}

// refuseQueues fails if the group is a queue on one of the streams. A shard that does not answer
// in time is passed over, because it refuses the member's commits itself.
func (s Consumers) refuseQueues(ctx context.Context, by api.Caller, name group.Name, targets []api.Target) error {
	ctx, cancel := context.WithTimeout(ctx, modeCheckTimeout)
	defer cancel()
	for _, shard := range s.progressOfAll(ctx, by, name, targets) {
		if shard.Queue {
			return meta.Errorf(group.ErrInUse, "group %s is a queue on stream %s, so it cannot have members there: use another group name, or delete the group", name, shard.Stream)
		}
	}
	return nil
}

// HeartbeatRequest keeps a member in its group.
type HeartbeatRequest struct {
	MemberRef
	Released []Grant
	Finished []Finished
	// The answer is delayed for up to Wait while the member's assignment has this generation.
	Generation uint64
	Wait       time.Duration
}

// Heartbeat renews a member's session and returns its assignment.
func (s Consumers) Heartbeat(ctx context.Context, by api.Caller, r HeartbeatRequest) (out Member, err error) {
	by = by.Unthrottled() // A namespace that is over its quota must not also lose its members.
	defer s.core.Complete(ctx, &err)
	caller, err := s.authorizeMember(access.Continuing(ctx), by, r.MemberRef)
	if err != nil {
		return out, err
	}
	if r.Wait < 0 {
		return out, meta.Invalidf("wait %s is negative", r.Wait)
	}
	beat := group.Heartbeat{Caller: caller, Generation: r.Generation, Wait: min(r.Wait, maxHeartbeatWait)}
	if beat.Finished, err = finishedIn(caller.Group.Namespace, r.Finished); err != nil {
		return out, err
	}
	for _, g := range r.Released {
		stream, err := meta.ParseStreamName(g.Stream)
		if err != nil {
			return out, err
		}
		if stream.Namespace == caller.Group.Namespace {
			beat.Released = append(beat.Released, group.Grant{Stream: stream.Name, Shard: g.Shard, Generation: g.Generation})
		}
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.core.Draining, cancel)()
	a, err := s.coordinator.Heartbeat(waiting, beat)
	out, err = api.OrForward(s.core, by, memberOf(caller.Group, a, anyStream), err, func(to Forwarder) (Member, error) { return to.Heartbeat(waiting, r) })
	switch {
	case ctx.Err() != nil:
		return Member{}, context.Cause(ctx)
	case s.core.Draining.Err() != nil:
		return Member{}, api.OutcomeUnknown(api.ErrStopping)
	}
	return out, err
}

// Leave removes a member from its group. It is no error if the member is gone already.
func (s Consumers) Leave(ctx context.Context, by api.Caller, r MemberRef) (err error) {
	by = by.Unthrottled()
	defer s.core.Complete(ctx, &err)
	caller, err := s.authorizeMember(ctx, by, r)
	if err != nil {
		return err
	}
	_, err = api.OrForward(s.core, by, struct{}{}, s.coordinator.Leave(ctx, caller), func(to Forwarder) (struct{}, error) {
		return struct{}{}, to.LeaveGroup(ctx, r)
	})
	return err
}

// Stamp orders the commits of a shard's successive owners.
type Stamp = entry.Stamp
