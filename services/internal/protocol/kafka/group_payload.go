package kafka

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api/groupapi"
)

// The coordinator passes on the payloads of a group unchanged. This file reads the topics and
// partitions at the start of a consumer's payloads, which every version has, for authorization,
// for display, and for groups with members of both protocols. It ignores the rest.

// consumerType is the protocol type of consumers, also of those of Kafka Streams.
const consumerType = "consumer"

// payload reads the start of a subscription or an assignment. After a failure it returns zeros.
type payload struct {
	rest   []byte
	failed bool
}

func (p *payload) take(n int) []byte {
	if p.failed = p.failed || n < 0 || n > len(p.rest); p.failed {
		return nil
	}
	b := p.rest[:n]
	p.rest = p.rest[n:]
	return b
}

// number reads a signed integer of 2 or 4 bytes.
func (p *payload) number(size int) int {
	switch b := p.take(size); len(b) {
	case 2:
		return int(int16(binary.BigEndian.Uint16(b)))
	case 4:
		return int(int32(binary.BigEndian.Uint32(b)))
	}
	return 0
}

// count reads the length of an array.
func (p *payload) count(most int) int {
	n := p.number(4)
	if p.failed = p.failed || n > most; p.failed {
		return 0
	}
	return max(n, 0)
}

// topic reads a name, and reports whether a topic can have it.
func (p *payload) topic() (string, bool) {
	name := meta.StreamName{Namespace: meta.DefaultNamespace, Name: string(p.take(p.number(2)))}
	return name.Name, name.Validate() == nil && isTopic(name)
}

// subscribedTopics returns the topics of a consumer's offers, sorted, or nil if they are not known.
func subscribedTopics(protocolType string, offers []groupapi.Offer) []string {
	if protocolType != consumerType || len(offers) > groupapi.MaxOffers {
		return nil
	}
	topics := []string{}
	for _, o := range offers {
		p := payload{rest: o.Metadata}
		p.number(2) // The version.
		for range p.count(groupapi.MaxClassicStreams) {
			if name, ok := p.topic(); ok {
				topics = append(topics, name)
			}
		}
		if p.failed {
			return nil
		}
		slices.Sort(topics)
		topics = slices.Compact(topics)
	}
	return topics
}

// assignedPartitions returns the partitions of a consumer's assignment, or nil if it is not one.
func assignedPartitions(assignment []byte) map[string][]uint32 {
	p := payload{rest: assignment}
	p.number(2) // The version.
	return p.partitions()
}

// claimedPartitions returns the partitions that a consumer's subscription says it still owns.
func claimedPartitions(subscription []byte) map[string][]uint32 {
	p := payload{rest: subscription}
	if version := p.number(2); version < 1 {
		return nil
	}
	for range p.count(groupapi.MaxClassicStreams) {
		p.topic()
	}
	p.take(p.count(len(p.rest))) // The assignor's data.
	return p.partitions()
}

// classicClaims is for [groupapi.Beat.Claims].
func classicClaims(subscription, assignment []byte) (owned map[string][]uint32, plain bool) {
	p := payload{rest: assignment}
	p.number(2) // The version.
	p.partitions()
	return claimedPartitions(subscription), len(assignment) == 0 || !p.failed && p.number(4) <= 0
}

func (p *payload) partitions() map[string][]uint32 {
	shards := map[string][]uint32{}
	for range p.count(groupapi.MaxClassicStreams) {
		name, ok := p.topic()
		for range p.count(min(meta.ShardLimit, len(p.rest)/4)) {
			if n := p.number(4); ok && n >= 0 {
				shards[name] = append(shards[name], uint32(n))
			}
		}
	}
	if p.failed || len(shards) == 0 {
		return nil
	}
	return shards
}

// nativePayloads returns a subscription and an assignment that describe a member of a native group.
func nativePayloads(m *groupapi.ClassicMember) (subscription, assignment []byte) {
	hidden := func(name string) bool { return !isTopic(meta.StreamName{Name: name}) }
	var a kmsg.ConsumerMemberAssignment
	for _, name := range slices.DeleteFunc(slices.Sorted(maps.Keys(m.Share.Shards)), hidden) {
		t := kmsg.ConsumerMemberAssignmentTopic{Topic: name}
		for _, shard := range m.Share.Shards[name] {
			t.Partitions = append(t.Partitions, int32(shard))
		}
		a.Topics = append(a.Topics, t)
	}
	s := kmsg.ConsumerMemberMetadata{Topics: slices.DeleteFunc(slices.Clone(m.Streams), hidden)}
	return s.AppendTo(nil), a.AppendTo(nil)
}
