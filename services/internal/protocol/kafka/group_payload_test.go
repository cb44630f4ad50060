package kafka

import (
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api/groupapi"
)

func consumerPayloads() (subscription, assignment []byte) {
	s := kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{"b", "a/b", "a", "not valid", "b"}, UserData: []byte("data")}
	a := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{2, -1, 0}}}}
	return s.AppendTo(nil), a.AppendTo(nil)
}

func TestConsumerPayloadsGiveTheirTopicsOrNothing(t *testing.T) {
	subscription, assignment := consumerPayloads()
	for _, tc := range []struct {
		kind     string
		metadata []byte
		want     []string
	}{
		{"consumer", subscription, []string{"a", "b"}},
		{"consumer", make([]byte, 6), []string{}},
		{"consumer", subscription[:10], nil},
		{"consumer", []byte{0, 0, 0x7f, 0xff, 0xff, 0xff}, nil},
		{"connect", subscription, nil},
	} {
		if got := subscribedTopics(tc.kind, []groupapi.Offer{{Metadata: tc.metadata}}); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("the topics of %s %x = %#v, want %#v", tc.kind, tc.metadata, got, tc.want)
		}
	}
	if got := assignedPartitions(assignment); !reflect.DeepEqual(got, map[string][]uint32{"a": {2, 0}}) || assignedPartitions(assignment[:15]) != nil {
		t.Errorf("partitions = %v, want 2 and 0 of a, and none of a payload that is cut", got)
	}
}

func FuzzConsumerPayloads(f *testing.F) {
	subscription, assignment := consumerPayloads()
	f.Add(subscription)
	f.Add(assignment)
	f.Fuzz(func(t *testing.T, b []byte) {
		var whole kmsg.ConsumerMemberMetadata
		decoded := whole.ReadFrom(b) == nil
		for _, topic := range subscribedTopics(consumerType, []groupapi.Offer{{Metadata: b}}) {
			if decoded && !slices.Contains(whole.Topics, topic) {
				t.Errorf("topic %q is not among %q", topic, whole.Topics)
			}
		}
		if owned, _ := classicClaims(b, b); decoded && len(owned) > len(whole.OwnedPartitions) {
			t.Errorf("owned partitions = %v, want at most %v", owned, whole.OwnedPartitions)
		}
		for topic, partitions := range assignedPartitions(b) {
			if 4*len(partitions) > len(b) {
				t.Errorf("%d bytes give %d partitions of %s", len(b), len(partitions), topic)
			}
		}
	})
}
