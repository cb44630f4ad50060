package kafka

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/groupapi"
)

// storedEpochZero is how the leader epoch 0 is stored with a position, where 0 means none.
const storedEpochZero = 1 << 31

func epochToStore(epoch int32) uint32 {
	if epoch == 0 {
		return storedEpochZero
	}
	return uint32(max(epoch, 0))
}

func epochFromStore(stored uint32) int32 {
	switch {
	case stored == storedEpochZero:
		return 0
	case stored == 0 || stored > math.MaxInt32:
		return -1
	}
	return int32(stored)
}

// partitionPosition names a partition for an operation. One that cannot exist has an error.
func partitionPosition(topic string, partition int32, badTopic error) groupapi.ClassicPosition {
	at := groupapi.ClassicPosition{Stream: topic, Shard: uint32(partition)} // A negative number is beyond all shards.
	if badTopic != nil {
		at.Err = errNoSuchTopic
	}
	return at
}

// position is partitionPosition for a topic that may have an id.
func (t *topicRef) position(partition int32) groupapi.ClassicPosition {
	at := partitionPosition(t.name.Name, partition, t.err)
	if t.byID {
		at.Incarnation, at.Err = t.incarnation, t.err
	}
	return at
}

// offsetsByID is the first version of OffsetCommit and OffsetFetch that has the ids of topics instead of their names.
const offsetsByID = 10

var errNoSuchTopic = meta.Errorf(meta.ErrNotFound, "no topic can have that name")

func (s *Server) offsetCommit(ctx context.Context, c *call, r *kmsg.OffsetCommitRequest) kmsg.Response {
	var positions []groupapi.ClassicPosition
	topics := resolveTopics(ctx, c, r.Topics, r.Version >= offsetsByID, func(t *kmsg.OffsetCommitRequestTopic) (string, [16]byte) { return t.Topic, t.TopicID })
	for n, t := range r.Topics {
		for _, p := range t.Partitions {
			at := topics[n].position(p.Partition)
			if p.Offset >= 0 { // To clients, a negative offset means no position.
				at.Offset, at.Metadata = new(meta.Offset(p.Offset)), strings.ToValidUTF8(valueOf(p.Metadata), "\uFFFD")
			}
			if r.Version >= 6 {
				at.LeaderEpoch = epochToStore(p.LeaderEpoch)
			}
			positions = append(positions, at)
		}
	}
	err := s.api.Classic.Commit(ctx, c.caller, c.member(r.Group, r.MemberID, r.InstanceID, r.Generation), positions)
	s.auditCommit(ctx, c, r, positions, err)
	code := c.groupCode(err)
	switch {
	case errors.Is(err, groupapi.ErrNoGroup) && r.Version < 9:
		code = CodeIllegalGeneration
	case code == CodeGroupMaxSizeReached, code == CodeInvalidRequest: // A limit on streams or groups.
		code = CodeInvalidCommitOffsetSize
	}
	out := &kmsg.OffsetCommitResponse{}
	for n, t := range r.Topics {
		topic := kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for i, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitResponseTopicPartition{
				Partition: p.Partition, ErrorCode: cmp.Or(topics[n].code(c.positionCode(positions[i].Err, CodeInvalidGroupID), positions[i].Err), code),
			})
		}
		out.Topics, positions = append(out.Topics, topic), positions[len(t.Partitions):]
	}
	return out
}

func (s *Server) offsetFetch(ctx context.Context, c *call, r *kmsg.OffsetFetchRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := &kmsg.OffsetFetchResponse{}
	if r.Version >= 8 {
		out.Groups = s.offsetsOfGroups(ctx, c, r, withoutRepeats(r.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group })...)
		return out
	}
	asked := kmsg.OffsetFetchRequestGroup{Group: r.Group}
	if r.Topics != nil || r.Version < 2 {
		asked.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range r.Topics {
		asked.Topics = append(asked.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	g := s.offsetsOfGroups(ctx, c, r, asked)[0]
	out.ErrorCode = g.ErrorCode
	for _, t := range g.Topics {
		topic := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

// offsetsOfGroups resolves the topics of all groups together, so that it searches for ids at most once.
func (s *Server) offsetsOfGroups(ctx context.Context, c *call, r *kmsg.OffsetFetchRequest, groups ...kmsg.OffsetFetchRequestGroup) (out []kmsg.OffsetFetchResponseGroup) {
	var all []kmsg.OffsetFetchRequestGroupTopic
	for _, g := range groups {
		all = append(all, g.Topics...)
	}
	topics := resolveTopics(ctx, c, all, r.Version >= offsetsByID, func(t *kmsg.OffsetFetchRequestGroupTopic) (string, [16]byte) { return t.Topic, t.TopicID })
	for _, g := range groups {
		out, topics = append(out, s.groupOffsets(ctx, c, g, topics, r.RequireStable)), topics[len(g.Topics):]
	}
	return out
}

// groupOffsets answers for one group. Null topics select all. An error of the group is repeated
// for each partition, so that no client takes it for the absence of a position.
func (s *Server) groupOffsets(ctx context.Context, c *call, r kmsg.OffsetFetchRequestGroup, topics []topicRef, stable bool) kmsg.OffsetFetchResponseGroup {
	var asked []groupapi.ClassicPosition
	var topicOf []*topicRef // For each of them.
	seen := map[topicPartition]bool{}
	for i, t := range r.Topics {
		for _, partition := range t.Partitions {
			if key := (topicPartition{topicKey(t.Topic, t.TopicID), partition}); !seen[key] {
				seen[key], asked, topicOf = true, append(asked, topics[i].position(partition)), append(topicOf, &topics[i])
			}
		}
	}
	positions, err := s.api.Classic.Positions(ctx, c.caller, c.group(r.Group), asked, r.Topics == nil)
	size := 0
	for _, at := range positions {
		size += 128 + len(at.Metadata)
	}
	if !c.reserve(int64(size)) {
		err = errNoMemory
	}
	if err != nil {
		positions = asked
	}
	out := kmsg.OffsetFetchResponseGroup{Group: r.Group, ErrorCode: c.groupCode(err)}
	if out.ErrorCode == CodeCoordinatorNotAvailable { // Older clients do not retry after that code here.
		out.ErrorCode = CodeCoordinatorLoadInProgress
	}
	for i, at := range positions {
		if r.Topics == nil && (!isTopic(meta.StreamName{Name: at.Stream}) || at.Offset == nil && !stable) {
			continue
		}
		var ref *topicRef
		if r.Topics == nil {
			ref = &topicRef{id: topicID(at.ID().Stream, at.ID().Incarnation)}
		} else if ref = topicOf[i]; ref.byID {
			at.Err = cmp.Or(ref.err, at.Err)
		}
		p := kmsg.OffsetFetchResponseGroupTopicPartition{Partition: int32(at.Shard), Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: out.ErrorCode}
		if err == nil && at.Pending && stable {
			p.ErrorCode = CodeUnstableOffsetCommit
		} else if err == nil && at.Offset != nil {
			p.Offset, p.LeaderEpoch, p.Metadata = int64(*at.Offset), epochFromStore(at.LeaderEpoch), &at.Metadata
		} else if err == nil {
			p.ErrorCode = ref.code(c.code(at.Err, nil), at.Err)
		}
		if n := len(out.Topics); n == 0 || out.Topics[n-1].Topic != at.Stream || out.Topics[n-1].TopicID != ref.id {
			out.Topics = append(out.Topics, kmsg.OffsetFetchResponseGroupTopic{Topic: at.Stream, TopicID: ref.id})
		}
		topic := &out.Topics[len(out.Topics)-1]
		topic.Partitions = append(topic.Partitions, p)
	}
	return out
}

func (s *Server) offsetDelete(ctx context.Context, c *call, r *kmsg.OffsetDeleteRequest) kmsg.Response {
	var positions []groupapi.ClassicPosition
	for _, t := range r.Topics {
		_, bad := c.streamName(t.Topic)
		for _, p := range t.Partitions {
			positions = append(positions, partitionPosition(t.Topic, p.Partition, bad))
		}
	}
	err := s.api.Classic.DeletePositions(ctx, c.caller, c.group(r.Group), positions)
	c.auditPositions(ctx, r.Group, positions)
	out := &kmsg.OffsetDeleteResponse{ErrorCode: c.groupCode(err)}
	if err != nil {
		return out
	}
	for _, t := range r.Topics {
		topic := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
		for i, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetDeleteResponseTopicPartition{
				Partition: p.Partition, ErrorCode: c.positionCode(positions[i].Err, CodeGroupSubscribedToTopic),
			})
		}
		out.Topics, positions = append(out.Topics, topic), positions[len(t.Partitions):]
	}
	return out
}
