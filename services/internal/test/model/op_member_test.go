package model

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// group makes the calls of the members that read one stream.
type group struct {
	r    *run
	s    *stream
	name string
}

func (g group) fullName() string { return g.s.namespace() + "/" + g.name }

func (g group) join(session time.Duration) (id string) {
	id = g.r.unique("member-")
	call[v1.JoinGroupResponse](g.r, &v1.JoinGroupRequest{Group: g.fullName(), Streams: []string{g.s.name}, Member: id, SessionTimeout: durationpb.New(session)})
	return id
}

func (g group) heartbeat(id string, released []*v1.ShardGrant) *v1.GroupMember {
	return call[v1.HeartbeatResponse](g.r, &v1.HeartbeatRequest{Group: g.fullName(), Streams: []string{g.s.name}, Member: id, Released: released}).GetMember()
}

func (g group) leave(id string) {
	call[v1.LeaveGroupResponse](g.r, &v1.LeaveGroupRequest{Group: g.fullName(), Streams: []string{g.s.name}, Member: id})
}

// commit returns a request without an offset.
func (g group) commit(id string, grant *v1.ShardGrant) *v1.CommitShardsRequest {
	return &v1.CommitShardsRequest{
		Group: g.fullName(), Member: id, Stream: g.s.name, Commits: []*v1.ShardCommit{{Shard: grant.GetShard(), Generation: grant.GetGeneration()}},
	}
}

// checkRefused checks that a former owner cannot commit.
func (g group) checkRefused(id string, grant *v1.ShardGrant) {
	request := g.commit(id, grant)
	request.Rewind, request.Commits[0].Offset = true, new(uint64)
	if _, reason := try[v1.CommitShardsResponse](g.r, request, v1.Reason_REASON_NOT_ASSIGNED, v1.Reason_REASON_UNKNOWN_MEMBER); reason == accepted {
		fail("the commit {%v} of a former owner succeeds", request)
	}
}

// awaitAll waits until the only member has every shard.
func (g group) awaitAll(id string) (grants []*v1.ShardGrant) {
	within(patience, func() {
		grants = g.heartbeat(id, nil).GetAssigned()
		if len(grants) != len(g.s.shards) {
			notYet("the only member has %v, want all %d shards", grants, len(g.s.shards))
		}
	})
	return grants
}

// rebalance lets a member fall silent. Another gets its shards after its session, and not before.
func (r *run) rebalance() {
	const session = 5 * time.Second
	s := r.pick(isLog)
	if s == nil || r.realTime {
		return
	}
	r.heal()
	g := group{r, s, r.unique("crashing-")}
	r.say("let a member of group %s in %s crash", g.name, s.name)
	first := g.join(session)
	grants, second := g.awaitAll(first), g.join(patience)
	g.heartbeat(first, nil) // With a slow bucket, the join and the commit can each use a part of the session.
	commit := g.commit(first, grants[0])
	commit.Commits[0].Offset = new(s.shards[0].tail())
	call[v1.CommitShardsResponse](r, commit)
	g.heartbeat(first, nil)
	s.shards[0].positions[g.name] = s.shards[0].tail()
	time.Sleep(session / 2)
	last := time.Now()
	g.heartbeat(first, nil)
	expect[v1.DeleteGroupResponse](r, &v1.DeleteGroupRequest{Group: g.fullName()}, v1.Reason_REASON_GROUP_IN_USE)
	expect[v1.CommitPositionsResponse](r, &v1.CommitPositionsRequest{
		Stream: s.name, Group: g.name, Rewind: true, Commits: []*v1.PositionCommit{{Position: &v1.PositionCommit_Offset{}}},
	}, v1.Reason_REASON_GROUP_IN_USE)
	oneOf(r, r.restartAll, r.drainBroker, func() {})()
	lasts("the member's session", last.Add(session), time.Now().Add(patience), func() bool { return len(g.heartbeat(second, nil).GetAssigned()) == 0 })
	g.awaitAll(second)
	g.checkRefused(first, grants[0])
	g.checkRefused(second, grants[0])
	g.leave(second)
}

// rebalanceTopic moves a Kafka group to its next generation, in which the commits of the former one must be refused.
func (r *run) rebalanceTopic() {
	s := r.pick(isTopic)
	if s == nil || r.realTime {
		return
	}
	r.heal()
	name := r.unique("rebalancing-")
	r.say("rebalance the Kafka group %s in %s", name, s.name)
	time.Sleep(time.Until(r.deletedAt[s.name].Add(staleReads)))
	r.findCoordinator(name)
	oneOf(r, r.rebalanceClassic, r.rebalanceIncrementally)(s, name)
}

func (r *run) checkStaleCommit(s *stream, request *kmsg.OffsetCommitRequest) {
	if r.sendCommit(s, request, 0, 0) == 0 {
		fail("the stale commit %+v succeeds", request)
	}
}

func (r *run) rebalanceClassic(s *stream, name string) {
	instance := new(r.unique("member-"))
	first := r.joinClassic(s, name, instance, "")
	next := r.joinClassic(s, name, instance, oneOf(r, first.MemberID, "")) // A leader joins again, or a static member restarts.
	oneOf(r, r.restartAll, func() {}, func() {})()
	if next.MemberID != first.MemberID || next.Generation != first.Generation {
		r.checkStaleCommit(s, first)
	}
	r.checkStaleCommit(s, &kmsg.OffsetCommitRequest{Group: name, Generation: -1})
	r.commitAndSeek(s, next, 0)
	r.leaveClassic(next)
	r.checkStaleCommit(s, next)
}

// rebalanceIncrementally adds a second member. It gets no partition before the first has given that up.
func (r *run) rebalanceIncrementally(s *stream, name string) {
	var members [2]*kmsg.ConsumerGroupHeartbeatRequest
	var owned [2][]int32 // A member keeps a partition until it reports that it has revoked it.
	beat := func(i int) {
		m := members[i]
		owned[i] = nil
		for _, topic := range m.Topics {
			owned[i] = topic.Partitions
		}
		answer, _ := ask(r, m, func(a *kmsg.ConsumerGroupHeartbeatResponse) int16 { return a.ErrorCode })
		m.MemberEpoch = answer.MemberEpoch
		if answer.Assignment != nil {
			m.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			for _, topic := range answer.Assignment.Topics {
				m.Topics = append(m.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic.TopicID, Partitions: topic.Partitions})
				owned[i] = slices.Concat(owned[i], topic.Partitions)
			}
		}
		owned[i] = slices.Compact(slices.Sorted(slices.Values(owned[i])))
		if slices.ContainsFunc(owned[0], func(p int32) bool { return slices.Contains(owned[1], p) }) {
			fail("two members own the partitions %v and %v", owned[0], owned[1])
		}
	}
	for i := range members {
		members[i] = &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: name, MemberID: r.unique("member-"), RebalanceTimeoutMillis: 60000, SubscribedTopicNames: []string{s.topic()},
		}
		beat(i)
	}
	former := &kmsg.OffsetCommitRequest{Group: name, MemberID: members[0].MemberID, Generation: members[0].MemberEpoch}
	within(patience, func() {
		beat(0)
		beat(1)
		if a, b := len(owned[0]), len(owned[1]); a+b != len(s.shards) || min(a, b) != len(s.shards)/2 {
			notYet("the members own %v and %v of %d partitions", owned[0], owned[1], len(s.shards))
		}
	})
	if moved := owned[1]; len(moved) > 0 && r.sendCommit(s, former, uint32(moved[0]), 0) == 0 {
		fail("the former owner of partition %d can still commit", moved[0])
	}
	for _, m := range members {
		m.MemberEpoch = -1
		ask(r, m, func(a *kmsg.ConsumerGroupHeartbeatResponse) int16 { return a.ErrorCode }, kafka.CodeUnknownMemberID)
	}
	r.checkStaleCommit(s, former)
}
