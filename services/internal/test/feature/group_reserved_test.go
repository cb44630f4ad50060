package feature_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The token of the team that owns the groups billing*, and that of the manager of another stream.
const (
	billingScopes = "read:default/orders group:default/billing*"
	reportsScopes = "read,consume:default all:default/reports"
)

// groupEntry adds a topic to a group, leaves the group again, and reports whether that was allowed.
type groupEntry func(w scopeWorld, token, group, topic string) bool

func (w scopeWorld) isAllowedByKafka(code int16) bool {
	w.T.Helper()
	if code != 0 && code != kafka.CodeGroupAuthorizationFailed {
		w.T.Fatalf("the response has code %d, want 0 or GROUP_AUTHORIZATION_FAILED", code)
	}
	return code == 0
}

func enterAsClassicMember(w scopeWorld, token, group, topic string) bool {
	conn := w.kafkaAs(token)
	joined := w.joinKafka(conn, group, topic)
	if !w.isAllowedByKafka(joined.ErrorCode) {
		return false
	}
	askKafka[*kmsg.SyncGroupResponse](w, conn, &kmsg.SyncGroupRequest{Group: group, MemberID: joined.MemberID, Generation: joined.Generation})
	askKafka[*kmsg.OffsetCommitResponse](w, conn, &kmsg.OffsetCommitRequest{
		Version: 8, Group: group, MemberID: joined.MemberID, Generation: joined.Generation, Topics: firstOffsetIn(topic),
	})
	askKafka[*kmsg.LeaveGroupResponse](w, conn, &kmsg.LeaveGroupRequest{Group: group, MemberID: joined.MemberID})
	return true
}

func firstOffsetIn(topic string) []kmsg.OffsetCommitRequestTopic {
	return []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}}
}

func enterAsIncrementalMember(w scopeWorld, token, group, topic string) bool {
	conn := w.kafkaAs(token)
	joined := askKafka[*kmsg.ConsumerGroupHeartbeatResponse](w, conn, &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: "member", RebalanceTimeoutMillis: 10_000, SubscribedTopicNames: []string{topic},
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	})
	if !w.isAllowedByKafka(joined.ErrorCode) {
		return false
	}
	askKafka[*kmsg.ConsumerGroupHeartbeatResponse](w, conn, &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: "member", MemberEpoch: -1, RebalanceTimeoutMillis: -1,
	})
	return true
}

func enterByKafkaCommit(w scopeWorld, token, group, topic string) bool {
	request := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: firstOffsetIn(topic)}
	response := askKafka[*kmsg.OffsetCommitResponse](w, w.kafkaAs(token), request)
	return w.isAllowedByKafka(response.Topics[0].Partitions[0].ErrorCode)
}

// enterAsNativeMember asks every broker, because only one of them is the group's coordinator.
func enterAsNativeMember(w scopeWorld, token, group, topic string) bool {
	name, streams := "default/"+group, []string{"default/" + topic}
	admitted := 0
	for _, n := range w.Nodes {
		consumers := n.ClientWith(token).Consumers
		_, err := consumers.JoinGroup(w.Context(), &varvev1.JoinGroupRequest{Group: name, Streams: streams, Member: "member"})
		if isDenied(err) {
			continue
		}
		w.Must(err)
		w.Must(errorOf(consumers.LeaveGroup(w.Context(), &varvev1.LeaveGroupRequest{Group: name, Streams: streams, Member: "member"})))
		admitted++
	}
	if admitted != 0 && admitted != len(w.Nodes) {
		w.T.Errorf("%d of %d brokers admit the member, want all or none", admitted, len(w.Nodes))
	}
	return admitted > 0
}

func TestAReservedGroupAdmitsOnlyTheManagersOfItsStreams(t *testing.T) {
	for name, test := range map[string]struct {
		brokers int
		enter   groupEntry
	}{
		"classic member":     {1, enterAsClassicMember},
		"incremental member": {1, enterAsIncrementalMember},
		"commit with Kafka":  {1, enterByKafkaCommit},
		"native member":      {3, enterAsNativeMember},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Brokers: test.brokers, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
				w := scopeWorld{c}
				c.Create(sharedStream, 1)
				c.Create("default/reports", 1)
				team := w.tokenWith(billingScopes)
				reports := w.tokenWith(reportsScopes)
				orders := w.tokenWith("all:" + sharedStream)
				for _, step := range []struct {
					who, token, group, topic string
					want                     bool
				}{
					{"the manager of another stream, before the team,", reports, "billing", "reports", false},
					{"the team", team, "billing", "orders", true},
					{"the manager of another stream", reports, "billing", "reports", false},
					{"the manager of the group's stream", orders, "billing", "orders", true},
					{"the manager of the namespace", w.tokenWith("all:default"), "billing-new", "reports", true},
					{"the manager of another stream", reports, "unreserved", "reports", true},
				} {
					if got := test.enter(w, step.token, step.group, step.topic); got != step.want {
						t.Errorf("%s may add %s to the group %s = %t, want %t", step.who, step.topic, step.group, got, step.want)
					}
				}
			})
		})
	}
}

func TestTheManagerOfAnotherStreamDeletesNoReservedGroupAndTakesNoID(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create(sharedStream, 1)
		c.Create("default/reports", 1)
		team, reports := w.tokenWith(billingScopes), w.tokenWith(reportsScopes)
		enterAsClassicMember(w, team, "billing", "orders")

		deleted := askKafka[*kmsg.DeleteGroupsResponse](w, w.kafkaAs(reports), &kmsg.DeleteGroupsRequest{Groups: []string{"billing"}})
		if deleted.Groups[0].ErrorCode == 0 {
			t.Error("Kafka's DeleteGroups succeeds, want an error")
		}
		for _, streams := range [][]string{nil, {sharedStream}, {"default/reports"}} {
			_, err := c.Any().ClientWith(reports).Consumers.DeleteGroup(c.Context(), &varvev1.DeleteGroupRequest{Group: "default/billing", Streams: streams})
			if err == nil {
				t.Errorf("the delete of the group on %q succeeds, want an error", streams)
			}
		}
		if w.mayCommit(c.Any(), reports, "billing") {
			t.Error("a commit on the group's stream succeeds, want permission denied")
		}
		described, err := c.Any().ClientWith(team).Consumers.DescribeGroup(c.Context(), &varvev1.DescribeGroupRequest{Group: "default/billing"})
		c.Must(err)
		if shards := described.GetGroup().GetShards(); len(shards) != 1 || shards[0].Offset == nil {
			t.Errorf("the group has the shards %v, want its position in orders", shards)
		}

		transactions, caller := c.Any().API.Transactions, api.Caller{Principal: access.Bearer(reports)}
		_, err = transactions.Init(c.Context(), caller, transactionapi.InitRequest{
			TransactionProducer: transactionapi.TransactionProducer{Name: "default/billing-1"},
			TransactionSettings: transactionapi.TransactionSettings{Timeout: time.Minute},
		})
		if api.Classify(err).Class != api.ClassDenied {
			t.Errorf("taking a reserved transactional id: error = %v, want permission denied", err)
		}
		_, err = transactions.Abort(c.Context(), caller, transactionapi.AbortRequest{ID: "default/billing-1", Delete: true})
		if api.Classify(err).Class != api.ClassDenied {
			t.Errorf("deleting a reserved transactional id: error = %v, want permission denied", err)
		}
	})
}
