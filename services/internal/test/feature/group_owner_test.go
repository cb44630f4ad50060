package feature_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

const sharedStream = "default/orders"

// tokenWith returns a new token. The scopes are separated by spaces.
func (w scopeWorld) tokenWith(scopes string) string {
	return w.token(strings.Fields(scopes)...)
}

// clientWith returns a client with a new token.
func (w scopeWorld) clientWith(scopes string) *nodetest.Client {
	return w.Any().ClientWith(w.tokenWith(scopes))
}

func jobClientOf(c *nodetest.Client) varvev1connect.JobServiceClient {
	return varvev1connect.NewJobServiceClient(c.HTTP2, c.URL)
}

func isDenied(err error) bool {
	return nodetest.Detail(err).GetReason() == varvev1.Reason_REASON_PERMISSION_DENIED
}

// changeOfAnother is a call that only an owner of the group "readers" or of the queue "workers" may make.
type changeOfAnother struct {
	name string
	try  func(*nodetest.Client) error
}

func (w scopeWorld) changesOfAnother() []changeOfAnother {
	ctx := w.Context()
	commit := func(group string, rewind bool, position *varvev1.PositionCommit) func(*nodetest.Client) error {
		request := &varvev1.CommitPositionsRequest{Stream: sharedStream, Group: group, Rewind: rewind, Commits: []*varvev1.PositionCommit{position}}
		return func(c *nodetest.Client) error { return errorOf(c.Groups.CommitPositions(ctx, request)) }
	}
	configure := func(settings *varvev1.QueueSettings) func(*nodetest.Client) error {
		request := &varvev1.ConfigureQueueRequest{Stream: sharedStream, Group: "workers", Settings: settings, Confirm: true}
		return func(c *nodetest.Client) error { return errorOf(c.Queues.ConfigureQueue(ctx, request)) }
	}
	end := &varvev1.PositionCommit{Position: &varvev1.PositionCommit_Offset{Offset: 1}}
	forget := &varvev1.PositionCommit{Position: &varvev1.PositionCommit_Forget{Forget: true}}
	return []changeOfAnother{
		{"pausing the queue", configure(&varvev1.QueueSettings{Paused: new(true)})},
		{"filtering the queue", configure(&varvev1.QueueSettings{Filter: new("kind=refund")})},
		{"cancelling a job", func(c *nodetest.Client) error {
			return errorOf(jobClientOf(c).CancelJob(ctx, &varvev1.CancelJobRequest{Stream: sharedStream, Group: "workers"}))
		}},
		{"redriving dead letters", func(c *nodetest.Client) error {
			return errorOf(c.Queues.RedriveDeadLetters(ctx, &varvev1.RedriveDeadLettersRequest{Stream: sharedStream, Group: "workers", All: true}))
		}},
		{"discarding dead letters", func(c *nodetest.Client) error {
			return errorOf(c.Queues.DiscardDeadLetters(ctx, &varvev1.DiscardDeadLettersRequest{Stream: sharedStream, Group: "workers", All: true}))
		}},
		{"resetting the queue", commit("workers", true, end)},
		{"deleting the queue", func(c *nodetest.Client) error {
			return errorOf(c.Queues.DeleteQueue(ctx, &varvev1.DeleteQueueRequest{Stream: sharedStream, Group: "workers"}))
		}},
		{"committing from outside the group", commit("readers", false, end)},
		{"resetting the group", commit("readers", true, end)},
		{"forgetting a position", commit("readers", false, forget)},
		{"deleting the group", func(c *nodetest.Client) error {
			return errorOf(c.Consumers.DeleteGroup(ctx, &varvev1.DeleteGroupRequest{Group: "default/readers"}))
		}},
	}
}

// consumeAsUsual does what a worker, a member of a group and a script with a position do.
func (w scopeWorld) consumeAsUsual(c *nodetest.Client) {
	w.T.Helper()
	ctx := w.Context()
	settings := &varvev1.QueueSettings{Lease: durationpb.New(time.Minute)}
	for range 2 { // A worker repeats its settings at each start.
		w.Must(errorOf(c.Queues.ConfigureQueue(ctx, &varvev1.ConfigureQueueRequest{Stream: sharedStream, Group: "workers", Settings: settings})))
	}
	streams := []string{sharedStream}
	joined, err := c.Consumers.JoinGroup(ctx, &varvev1.JoinGroupRequest{Group: "default/readers", Streams: streams, Member: "m"})
	w.Must(err)
	w.Must(errorOf(c.Consumers.CommitShards(ctx, &varvev1.CommitShardsRequest{
		Group: "default/readers", Member: "m", Stream: sharedStream, Rewind: true,
		Commits: []*varvev1.ShardCommit{{Generation: joined.GetMember().GetAssigned()[0].GetGeneration(), Offset: new(uint64(0))}},
	})))
	w.Must(errorOf(c.Consumers.LeaveGroup(ctx, &varvev1.LeaveGroupRequest{Group: "default/readers", Streams: streams, Member: "m"})))
	for offset := range uint64(2) {
		w.Must(errorOf(c.Groups.CommitPositions(ctx, &varvev1.CommitPositionsRequest{
			Stream: sharedStream, Group: "script", Commits: []*varvev1.PositionCommit{{Position: &varvev1.PositionCommit_Offset{Offset: offset}}},
		})))
	}
}

func TestOnlyAnOwnerResetsChangesOrDeletesAGroupOrAQueue(t *testing.T) {
	for _, owner := range []string{"consume,manage:" + sharedStream, "consume:" + sharedStream + " group:default/readers group:default/work*"} {
		nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
			w := scopeWorld{c}
			c.Append(c.Create(sharedStream, 1)[0], "order")
			consumer := w.token("read,consume:default", "manage:default/reports")
			w.consumeAsUsual(c.Any().ClientWith(consumer))
			for _, change := range w.changesOfAnother() {
				for _, n := range c.Nodes {
					if err := change.try(n.ClientWith(consumer)); !isDenied(err) {
						t.Errorf("%s with the verb consume through broker %s: error = %v, want permission denied", change.name, n.ID, err)
					}
				}
			}
			client := w.clientWith(owner)
			for _, change := range w.changesOfAnother() {
				if err := change.try(client); err != nil {
					t.Errorf("%s with %s fails: %v", change.name, owner, err)
				}
			}
		})
	}
}

func TestAProducerMayCancelTheJobsOfItsStream(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Append(c.Create(sharedStream, 1)[0], "order")
		client := w.clientWith("append,consume:" + sharedStream)
		w.consumeAsUsual(client)
		c.Must(errorOf(jobClientOf(client).CancelJob(c.Context(), &varvev1.CancelJobRequest{Stream: sharedStream, Group: "workers"})))
	})
}

func (w scopeWorld) commitKafka(conn *nodetest.KafkaConn, group string) int16 {
	w.T.Helper()
	return askKafka[*kmsg.OffsetCommitResponse](w, conn, &kmsg.OffsetCommitRequest{
		Version: 8, Group: group, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}},
	}).Topics[0].Partitions[0].ErrorCode
}

func TestOnlyAnOwnerUsesKafkasAdminCallsOnAGroup(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create(sharedStream, 1)
		consumer, manager := w.kafkaAs(w.token("read,consume:default")), w.kafkaAs(w.token("consume,manage:"+sharedStream))
		joined := w.joinKafka(consumer, "billing", "orders")
		askKafka[*kmsg.SyncGroupResponse](w, consumer, &kmsg.SyncGroupRequest{Group: "billing", MemberID: joined.MemberID, Generation: joined.Generation})
		askKafka[*kmsg.LeaveGroupResponse](w, consumer, &kmsg.LeaveGroupRequest{Group: "billing", MemberID: joined.MemberID})
		for range 2 {
			if code := w.commitKafka(consumer, "assigns-itself"); code != 0 {
				t.Errorf("the commit of a consumer without members has code %d, want 0", code)
			}
		}
		administer := func(conn *nodetest.KafkaConn) [3]int16 {
			reset := w.commitKafka(conn, "billing")
			removed := askKafka[*kmsg.OffsetDeleteResponse](w, conn, &kmsg.OffsetDeleteRequest{
				Group: "billing", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}},
			})
			deleted := askKafka[*kmsg.DeleteGroupsResponse](w, conn, &kmsg.DeleteGroupsRequest{Groups: []string{"billing"}})
			return [3]int16{reset, removed.Topics[0].Partitions[0].ErrorCode, deleted.Groups[0].ErrorCode}
		}
		want := [3]int16{kafka.CodeTopicAuthorizationFailed, kafka.CodeTopicAuthorizationFailed, kafka.CodeGroupAuthorizationFailed}
		if got := administer(consumer); got != want {
			t.Errorf("a consumer's reset, removal of a position and delete have the codes %v, want %v", got, want)
		}
		if got := administer(manager); got != [3]int16{} {
			t.Errorf("a manager's reset, removal of a position and delete have the codes %v, want only 0", got)
		}
	})
}

func TestAGroupScopeReservesItsNames(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create(sharedStream, 1)
		w.token("read:default", "group:*", "group:default/*") // These reserve no name.
		billing, err := c.Any().Client.Tokens.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: []string{"consume:default", "group:default/billing*"}})
		c.Must(err)
		check := func(token, name string, want bool) {
			t.Helper()
			client := c.Any().ClientWith(token)
			_, received := client.Queues.Receive(c.Context(), &varvev1.ReceiveRequest{Stream: sharedStream, Group: name + "-jobs"})
			_, joined := client.Consumers.JoinGroup(c.Context(), &varvev1.JoinGroupRequest{Group: "default/" + name + "-native", Streams: []string{sharedStream}})
			conn := w.kafkaAs(token)
			classic := w.joinKafka(conn, name+"-classic", "orders")
			askKafka[*kmsg.LeaveGroupResponse](w, conn, &kmsg.LeaveGroupRequest{Group: name + "-classic", MemberID: classic.MemberID})
			w.commitKafka(conn, name+"-classic") // The group keeps only the streams in which it has a position.
			for call, got := range map[string]bool{
				"receive": received == nil, "join": joined == nil, "commit": w.mayCommit(c.Any(), token, name),
				"join with Kafka": classic.ErrorCode == 0, "commit with Kafka": w.commitKafka(conn, name+" assigned") == 0,
			} {
				if got != want {
					t.Errorf("group %s: the token may %s = %t, want %t", name, call, got, want)
				}
			}
		}
		plain := w.token("read,consume:default")
		check(plain, "reports", true)
		check(plain, "billing", false)
		check(w.token("read,consume:default", "manage:default/reports"), "billing", false)
		check(billing.GetSecret(), "billing", true)
		check(w.token("consume,manage:"+sharedStream), "billing", true)
		c.Must(errorOf(c.Any().Client.Tokens.RevokeToken(c.Context(), &varvev1.RevokeTokenRequest{Id: billing.GetToken().GetId()})))
		check(plain, "billing", true)
	})
}

func TestGroupScopesCoverTransactionalIDs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create(sharedStream, 1)
		tokens := map[string]string{
			"billing": w.token("append:default", "group:default/billing*", "group:default/app-secret"),
			"streams": w.token("append:default", "group:default/app"),
			"plain":   w.token("append:default"),
			"root":    c.RootToken,
		}
		check := func(id, allowed string) {
			t.Helper()
			for holder, token := range tokens {
				_, err := c.Any().API.Transactions.Init(c.Context(), api.Caller{Principal: access.Bearer(token)}, transactionapi.InitRequest{
					TransactionProducer: transactionapi.TransactionProducer{Name: "default/" + id},
					TransactionSettings: transactionapi.TransactionSettings{Timeout: time.Minute},
				})
				var want error
				if !strings.Contains(allowed, holder) {
					want = meta.ErrDenied
				}
				if !errors.Is(err, want) {
					t.Errorf("the token %s takes the id %q: error = %v, want %v", holder, id, err, want)
				}
			}
		}
		check("billing-1", "billing root")
		check("billing 1", "billing root")
		check("app-0_1", "streams plain root")
		check("app-secret", "billing root")
		check("other", "plain root")
		w.require(true)
		check("other", "root")
		check("app-0_1", "streams root")
	})
}
