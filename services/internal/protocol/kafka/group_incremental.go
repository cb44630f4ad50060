package kafka

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/groupapi"
)

// This file has the requests of group.protocol=consumer (KIP-848).

func (s *Server) consumerGroupHeartbeat(ctx context.Context, c *call, r *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	name := c.group(r.Group)
	beat := groupapi.Beat{
		Group: name, Member: r.MemberID, Instance: valueOf(r.InstanceID), Client: c.clientID, Host: c.host, Epoch: r.MemberEpoch,
		ReleaseTimeout: time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond,
		Pattern:        r.SubscribedTopicRegex, Assignor: valueOf(r.ServerAssignor), Claims: classicClaims,
		Names: slices.DeleteFunc(r.SubscribedTopicNames, func(topic string) bool {
			_, err := c.streamName(topic)
			return err != nil // Such a topic never exists.
		}),
	}
	if r.Topics != nil {
		owned := ownedPartitions(r.Topics)
		beat.Owned = func(topic string, incarnation meta.Incarnation) []uint32 {
			return owned[topicID(name.Stream(topic), incarnation)]
		}
	}
	result, err := s.api.Classic.Beat(ctx, c.caller, beat)
	out := &kmsg.ConsumerGroupHeartbeatResponse{ErrorCode: c.groupCode(err), ErrorMessage: message(err)}
	if err != nil {
		return out
	}
	out.MemberID, out.MemberEpoch, out.HeartbeatIntervalMillis = &result.Member, result.Epoch, int32(result.Interval.Milliseconds())
	if !result.Reported && result.Epoch > 0 {
		out.Assignment = new(kmsg.ConsumerGroupHeartbeatResponseAssignment)
		for _, t := range assignmentOf(name, result.Assigned).TopicPartitions {
			topic := kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.TopicID, Partitions: t.Partitions}
			out.Assignment.Topics = append(out.Assignment.Topics, topic)
		}
	}
	return out
}

func ownedPartitions(topics []kmsg.ConsumerGroupHeartbeatRequestTopic) map[[16]byte][]uint32 {
	owned := map[[16]byte][]uint32{}
	for _, t := range topics {
		for _, partition := range t.Partitions {
			owned[t.TopicID] = append(owned[t.TopicID], uint32(partition))
		}
	}
	for id, shards := range owned {
		slices.Sort(shards)
		owned[id] = slices.Compact(shards)
	}
	return owned
}

func assignmentOf(name groupapi.GroupName, holdings []groupapi.Holding) (a kmsg.Assignment) {
	for _, h := range holdings {
		t := kmsg.AssignmentTopicPartition{Topic: h.Stream, TopicID: topicID(name.Stream(h.Stream), h.Incarnation)}
		for _, shard := range h.Shards {
			t.Partitions = append(t.Partitions, int32(shard))
		}
		a.TopicPartitions = append(a.TopicPartitions, t)
	}
	return a
}

// consumerGroupDescribe reports any other kind of group as missing. Clients then send DescribeGroups.
func (s *Server) consumerGroupDescribe(ctx context.Context, c *call, r *kmsg.ConsumerGroupDescribeRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := &kmsg.ConsumerGroupDescribeResponse{}
	for _, name := range withoutRepeats(r.Groups, itself) {
		answer := kmsg.ConsumerGroupDescribeResponseGroup{Group: name, AuthorizedOperations: math.MinInt32}
		g, err := s.api.Classic.Describe(ctx, c.caller, c.group(name))
		switch {
		case errors.Is(err, groupapi.ErrGroupName), err == nil && g.Incremental == nil:
			err = groupapi.ErrNoGroup
		case err == nil:
			err = c.describeIncremental(&answer, &g)
		}
		answer.ErrorCode, answer.ErrorMessage = CodeGroupIDNotFound, message(err)
		if !errors.Is(err, groupapi.ErrNoGroup) { // That is a normal step, and no failure.
			answer.ErrorCode = c.groupCode(err)
		}
		if err == nil && r.IncludeAuthorizedOperations {
			answer.AuthorizedOperations = groupOperations
		}
		out.Groups = append(out.Groups, answer)
	}
	return out
}

func (c *call) describeIncremental(out *kmsg.ConsumerGroupDescribeResponseGroup, described *groupapi.ClassicGroup) error {
	const classicMember, consumerMember, memberBytes, topicBytes = 0, 1, 1024, 512
	g := described.Incremental
	for _, m := range g.Members {
		state, kind := m.Incremental, int8(consumerMember)
		if m.IsClassic() {
			kind = classicMember
		}
		if !c.reserve(int64(memberBytes + len(state.Pattern) + topicBytes*(len(state.Names)+len(m.Streams)))) {
			return errNoMemory
		}
		out.Members = append(out.Members, kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: nullIfEmpty(state.Instance), MemberEpoch: state.Epoch, MemberType: kind,
			ClientID: m.Client, ClientHost: "/" + state.Host, SubscribedTopics: state.Names, SubscribedTopicRegex: nullIfEmpty(state.Pattern),
			Assignment: assignmentOf(g.Name, g.Assigned(m.ID)), TargetAssignment: assignmentOf(g.Name, g.Target(m.ID)),
		})
	}
	_, out.State = typeAndState(described)
	out.Epoch, out.AssignmentEpoch, out.AssignorName = g.Epoch, g.Epoch, g.Assignor()
	return nil
}
