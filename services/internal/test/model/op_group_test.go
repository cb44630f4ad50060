package model

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
)

// groupNames are shared by a stream's consumer groups and queues, so that the two meet.
func groupNames(s *stream) []string { return []string{"x-" + s.topic(), "y-" + s.topic()} }

func (r *run) pickGroup() (*stream, string) {
	s := r.pick(isLog)
	if s == nil {
		return nil, ""
	}
	return s, oneOf(r, groupNames(s)...)
}

// commitPosition commits from outside the group, as "varve read --group" and a reset do.
func (r *run) commitPosition() {
	s, group := r.pickGroup()
	if s == nil || s.queues[group] != nil {
		return
	}
	number, sh := r.pickShard(s)
	offset, via := r.between(0, sh.tail()), r.via(s.name, viaKafka)
	rewind := r.oneIn(2) || via == viaKafka
	r.say("commit %d for group %s in shard %d of %s, rewind: %t (%s)", offset, group, number, s.name, rewind, via)
	if via == viaKafka {
		r.commitOffset(s, &kmsg.OffsetCommitRequest{Group: group, Generation: -1}, number, offset)
		return
	}
	if current := sh.positions[group]; offset != current {
		wrong := oneOf(r, current+1, current^1)
		if wrong < min(current, sh.tail()) && sh.records[wrong] == "" { // A trim may have moved the group from there.
			wrong = current + 1
		}
		expect[v1.CommitPositionsResponse](r, &v1.CommitPositionsRequest{Stream: s.name, Group: group, Rewind: true, Commits: []*v1.PositionCommit{
			{Shard: number, Position: &v1.PositionCommit_Offset{Offset: offset}, Expected: &wrong},
		}}, v1.Reason_REASON_CONDITION_FAILED)
	}
	r.commit(s, group, number, offset, rewind)
	if !rewind {
		offset = max(offset, sh.positions[group])
	}
	sh.positions[group] = offset
}

func (r *run) commit(s *stream, group string, number uint32, offset uint64, rewind bool) {
	call[v1.CommitPositionsResponse](r, &v1.CommitPositionsRequest{
		Stream: s.name, Group: group, Rewind: rewind,
		Commits: []*v1.PositionCommit{{Shard: number, Position: &v1.PositionCommit_Offset{Offset: offset}}},
	})
}

// sendCommit completes and sends a Kafka commit, and returns its error code.
func (r *run) sendCommit(s *stream, request *kmsg.OffsetCommitRequest, number uint32, offset uint64) int16 {
	request.Version = 7
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: s.topic(), Partitions: []kmsg.OffsetCommitRequestTopicPartition{
		{Partition: int32(number), Offset: int64(offset), LeaderEpoch: -1},
	}}}
	r.findCoordinator(request.Group)
	_, code := ask(r, request, func(a *kmsg.OffsetCommitResponse) int16 { return a.Topics[0].Partitions[0].ErrorCode },
		slices.Concat(mustRejoin, []int16{kafka.CodeInvalidGroupID})...)
	return code
}

// commitOffset sends a Kafka commit, which must be refused only if a queue has the group's name.
func (r *run) commitOffset(s *stream, request *kmsg.OffsetCommitRequest, number uint32, offset uint64) {
	code := r.sendCommit(s, request, number, offset)
	if slices.Contains(mustRejoin, code) {
		notYet("the member must join again: error code %d", code)
	}
	if refused, want := code != 0, s.queues[request.Group] != nil; refused != want {
		fail("the commit is refused: %t, want %t", refused, want)
	}
	if code == 0 {
		s.shards[number].positions[request.Group] = offset
	}
}

func (r *run) findCoordinator(group string) {
	ask(r, &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: group},
		func(a *kmsg.FindCoordinatorResponse) int16 { return a.ErrorCode })
}

func (r *run) forgetPosition() {
	s, group := r.pickGroup()
	if s == nil {
		return
	}
	number, sh, via := uint32(0), s.shards[0], viaKafka // That way commits first, so it needs no group.
	if s.hasGroup(group) {
		number, sh = r.pickShard(s)
		via = r.via(s.name, viaKafka)
	} else if !isTopic(s) || s.queues[group] != nil {
		return
	}
	r.say("forget the position of group %s in shard %d of %s (%s)", group, number, s.name, via)
	if via == viaKafka {
		r.commitOffset(s, &kmsg.OffsetCommitRequest{Group: group, Generation: -1}, number, 0) // Kafka must know the group.
		ask(r, &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{{
			Topic: s.topic(), Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: int32(number)}},
		}}}, func(a *kmsg.OffsetDeleteResponse) int16 {
			if a.ErrorCode != 0 {
				return a.ErrorCode
			}
			return a.Topics[0].Partitions[0].ErrorCode
		})
	} else {
		call[v1.CommitPositionsResponse](r, &v1.CommitPositionsRequest{
			Stream: s.name, Group: group,
			Commits: []*v1.PositionCommit{{Shard: number, Position: &v1.PositionCommit_Forget{Forget: true}}},
		})
	}
	delete(sh.positions, group)
	s.forgotten = append(s.forgotten, group)
}

// consume lets a member join a group, commit the end of a shard and then an earlier offset, and leave.
func (r *run) consume() {
	s, name := r.pickGroup()
	if s == nil || s.queues[name] != nil {
		return
	}
	number, sh := r.pickShard(s)
	via := r.via(s.name, viaKafka)
	r.say("consume shard %d of %s as a member of group %s (%s)", number, s.name, name, via)
	if via == viaKafka {
		oneOf(r, r.consumeTopic, r.consumeIncrementally)(s, name, number)
		return
	}
	g := group{r, s, name}
	id := g.join(2 * patience)
	for _, grant := range g.awaitAll(id) {
		if grant.GetShard() == number {
			request := g.commit(id, grant)
			for _, offset := range []uint64{sh.tail(), r.between(0, sh.tail())} {
				request.Commits[0].Offset, request.Rewind = new(offset), r.oneIn(2)
				call[v1.CommitShardsResponse](r, request)
				if request.Rewind || offset >= sh.positions[name] {
					sh.positions[name] = offset
				}
			}
		}
	}
	g.leave(id)
}

// mustRejoin are the error codes with which a coordinator tells a member to join again.
var mustRejoin = []int16{
	kafka.CodeUnknownMemberID, kafka.CodeIllegalGeneration, kafka.CodeRebalanceInProgress, kafka.CodeFencedInstanceID,
	kafka.CodeStaleMemberEpoch, kafka.CodeFencedMemberEpoch,
}

// consumeTopic uses a static member, so that a repeated join adds no second one.
func (r *run) consumeTopic(s *stream, group string, number uint32) {
	r.findCoordinator(group)
	member := r.joinClassic(s, group, new(r.unique("member-")), "")
	r.commitAndSeek(s, member, number)
	r.leaveClassic(member)
}

func (r *run) commitAndSeek(s *stream, member *kmsg.OffsetCommitRequest, number uint32) {
	r.commitOffset(s, member, number, s.shards[number].tail())
	r.commitOffset(s, member, number, r.between(0, s.shards[number].tail()))
}

// joinClassic makes a static member the only one of its group, and returns a commit in its name.
func (r *run) joinClassic(s *stream, group string, instance *string, known string) *kmsg.OffsetCommitRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{s.topic()}}
	assignment := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: s.topic(), Partitions: []int32{0}}},
	}
	var id string
	var generation int32
	within(patience, func() { // A new coordinator does not know of a rebalance that had not finished.
		joined, _ := ask(r, &kmsg.JoinGroupRequest{
			Version: 5, Group: group, MemberID: known, InstanceID: instance, SessionTimeoutMillis: 240000, RebalanceTimeoutMillis: 20000,
			ProtocolType: "consumer",
			Protocols:    []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
		}, func(a *kmsg.JoinGroupResponse) int16 { return a.ErrorCode })
		id, generation = joined.MemberID, joined.Generation
		_, code := ask(r, &kmsg.SyncGroupRequest{
			Version: 3, Group: group, Generation: generation, MemberID: id, InstanceID: instance,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: id, MemberAssignment: assignment.AppendTo(nil)}},
		}, func(a *kmsg.SyncGroupResponse) int16 { return a.ErrorCode }, mustRejoin...)
		if code != 0 {
			notYet("the member must join again: error code %d", code)
		}
	})
	ask(r, &kmsg.HeartbeatRequest{Version: 3, Group: group, Generation: generation, MemberID: id, InstanceID: instance},
		func(a *kmsg.HeartbeatResponse) int16 { return a.ErrorCode })
	return &kmsg.OffsetCommitRequest{Group: group, Generation: generation, MemberID: id, InstanceID: instance}
}

func (r *run) leaveClassic(m *kmsg.OffsetCommitRequest) {
	ask(r, &kmsg.LeaveGroupRequest{
		Version: 3, Group: m.Group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.MemberID, InstanceID: m.InstanceID}},
	}, func(a *kmsg.LeaveGroupResponse) int16 { return a.ErrorCode })
}

// consumeIncrementally uses group.protocol=consumer.
func (r *run) consumeIncrementally(s *stream, group string, number uint32) {
	r.findCoordinator(group)
	code := func(a *kmsg.ConsumerGroupHeartbeatResponse) int16 { return a.ErrorCode }
	beat := &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: r.unique("member-"), RebalanceTimeoutMillis: 20000, SubscribedTopicNames: []string{s.topic()},
	}
	within(patience, func() { // The session is 45 s, which a fault may outlast.
		joined, _ := ask(r, beat, code)
		if topics := joined.Assignment.Topics; len(topics) != 1 || len(topics[0].Partitions) != len(s.shards) {
			notYet("the only member has %v, want all %d partitions", topics, len(s.shards))
		}
		commit := &kmsg.OffsetCommitRequest{Group: group, Generation: joined.MemberEpoch, MemberID: beat.MemberID}
		r.commitAndSeek(s, commit, number)
	})
	beat.MemberEpoch = -1
	ask(r, beat, code, kafka.CodeUnknownMemberID)
}

func (r *run) deleteGroup() {
	s, group := r.pickGroup()
	if s == nil {
		return
	}
	switch via := r.via(s.name, viaKafka); {
	case via == viaKafka:
		r.say("commit for group %s in %s, and delete the group (Kafka)", group, s.name)
		r.commitOffset(s, &kmsg.OffsetCommitRequest{Group: group, Generation: -1}, 0, 0)
		ask(r, &kmsg.DeleteGroupsRequest{Groups: []string{group}},
			func(a *kmsg.DeleteGroupsResponse) int16 { return a.Groups[0].ErrorCode }, kafka.CodeGroupIDNotFound)
	case s.hasGroup(group):
		r.say("delete group %s in %s", group, s.name)
		once[v1.DeleteGroupResponse](r, &v1.DeleteGroupRequest{Group: s.namespace() + "/" + group, Streams: []string{s.name}},
			v1.Reason_REASON_NOT_FOUND)
	}
	for _, sh := range s.shards {
		delete(sh.positions, group)
	}
}
