package feature_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// scopeWorld is a cluster with tokens, whose tests use the stream default/orders.
type scopeWorld struct{ *nodetest.Cluster }

func (w scopeWorld) token(scopes ...string) string {
	w.T.Helper()
	created, err := w.Any().Client.Tokens.CreateToken(w.Context(), &varvev1.CreateTokenRequest{Scopes: scopes})
	w.Must(err)
	return created.GetSecret()
}

func (w scopeWorld) tryRequire(required bool) error {
	settings := &varvev1.NamespaceSettings{RequireGroupScopes: &required}
	_, err := w.Any().Client.Catalog.UpdateNamespace(w.Context(), &varvev1.UpdateNamespaceRequest{Namespace: "default", Settings: settings})
	return err
}

func (w scopeWorld) require(required bool) {
	w.T.Helper()
	w.Must(w.tryRequire(required))
}

// mayCommit stores a position through a broker, and reports whether the token allowed that.
func (w scopeWorld) mayCommit(n *nodetest.Node, token, group string) bool {
	w.T.Helper()
	_, err := n.ClientWith(token).Groups.CommitPositions(w.Context(), &varvev1.CommitPositionsRequest{
		Stream: "default/orders", Group: group, Commits: []*varvev1.PositionCommit{{Position: &varvev1.PositionCommit_Offset{}}},
	})
	if nodetest.Detail(err).GetReason() == varvev1.Reason_REASON_PERMISSION_DENIED {
		return false
	}
	w.Must(err)
	return true
}

func askKafka[R kmsg.Response](w scopeWorld, conn *nodetest.KafkaConn, request kmsg.Request) R {
	w.T.Helper()
	response, err := conn.Do(request)
	w.Must(err)
	return response.(R)
}

func (w scopeWorld) kafkaAs(token string) *nodetest.KafkaConn {
	w.T.Helper()
	conn := w.Any().DialKafka()
	askKafka[*kmsg.SASLHandshakeResponse](w, conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	login := askKafka[*kmsg.SASLAuthenticateResponse](w, conn, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00any\x00" + token)})
	if login.ErrorCode != 0 {
		w.T.Fatalf("the login has code %d, want 0", login.ErrorCode)
	}
	askKafka[*kmsg.FindCoordinatorResponse](w, conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: "any"})
	return conn
}

// joinKafka joins a classic group as a consumer of some topics, or without any as a worker of Kafka Connect.
func (w scopeWorld) joinKafka(conn *nodetest.KafkaConn, group string, topics ...string) *kmsg.JoinGroupResponse {
	w.T.Helper()
	request := &kmsg.JoinGroupRequest{
		Version: 2, Group: group, SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 10_000, ProtocolType: "connect",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "default", Metadata: []byte("worker")}},
	}
	if len(topics) > 0 {
		request.ProtocolType = "consumer"
		request.Protocols[0].Metadata = (&kmsg.ConsumerMemberMetadata{Topics: topics}).AppendTo(nil)
	}
	return askKafka[*kmsg.JoinGroupResponse](w, conn, request)
}

func TestAGroupScopeLetsKafkaConnectJoinAndGivesNoRecords(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Append(c.Create("default/orders", 1)[0], "secret")
		token := w.token("read,append,manage:default/connect-*", "group:default/connect-cluster", "group:default/orders")
		conn := w.kafkaAs(token)
		joined := w.joinKafka(conn, "connect-cluster")
		synced := askKafka[*kmsg.SyncGroupResponse](w, conn, &kmsg.SyncGroupRequest{Group: "connect-cluster", MemberID: joined.MemberID, Generation: joined.Generation})
		left := askKafka[*kmsg.LeaveGroupResponse](w, conn, &kmsg.LeaveGroupRequest{Group: "connect-cluster", MemberID: joined.MemberID})
		deleted := askKafka[*kmsg.DeleteGroupsResponse](w, conn, &kmsg.DeleteGroupsRequest{Groups: []string{"connect-cluster"}})
		if got := []int16{joined.ErrorCode, synced.ErrorCode, left.ErrorCode, deleted.Groups[0].ErrorCode}; !slices.Equal(got, make([]int16, 4)) {
			t.Errorf("the codes of join, sync, leave and delete = %v, want only 0", got)
		}
		for group, topics := range map[string][]string{"another-cluster": nil, "connect-cluster": {"orders"}} {
			if got := w.joinKafka(conn, group, topics...).ErrorCode; got != kafka.CodeGroupAuthorizationFailed {
				t.Errorf("joining %s with the topics %v: code = %d, want GROUP_AUTHORIZATION_FAILED", group, topics, got)
			}
		}
		client := c.Any().ClientWith(token)
		for _, group := range []string{"connect-cluster", "orders", "other"} {
			_, err := client.Queues.Receive(c.Context(), &varvev1.ReceiveRequest{Stream: "default/orders", Group: group})
			nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
		}
		c.Create("default/connect-configs", 1)
		_, err := client.Queues.Receive(c.Context(), &varvev1.ReceiveRequest{Stream: "default/connect-configs", Group: "connect-cluster"})
		nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED) // A queue, and so a push, needs the verb consume.
		listed, err := client.Catalog.ListStreams(c.Context(), &varvev1.ListStreamsRequest{Namespace: "default"})
		c.Must(err)
		if len(listed.GetStreams()) != 1 {
			t.Errorf("the token lists %v, want only its own stream", listed.GetStreams())
		}
	})
}

func TestAKafkaConsumerNeedsReadAndTheScopeOfItsGroup(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/orders", 1)
		conn := w.kafkaAs(w.token("read:default/orders", "group:default/id:Order=20Service", "group:default/team-*"))
		const refused = kafka.CodeGroupAuthorizationFailed
		for group, want := range map[string]int16{"Order Service": 0, "team-a b": 0, "team-b": 0, "Order Service 2": refused, "other": refused} {
			committed := askKafka[*kmsg.OffsetCommitResponse](w, conn, &kmsg.OffsetCommitRequest{
				Version: 8, Group: group, Generation: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}}},
			})
			beat := askKafka[*kmsg.ConsumerGroupHeartbeatResponse](w, conn, &kmsg.ConsumerGroupHeartbeatRequest{
				Version: 1, Group: group, MemberID: "member", RebalanceTimeoutMillis: 10_000,
				SubscribedTopicNames: []string{"orders"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
			})
			got := []int16{committed.Topics[0].Partitions[0].ErrorCode, beat.ErrorCode, w.joinKafka(conn, group, "orders").ErrorCode}
			if !slices.Equal(got, []int16{want, want, want}) {
				t.Errorf("group %q: the codes of a commit and of both kinds of join = %v, want only %d", group, got, want)
			}
		}
	})
}

func TestListsShowOnlyTheGroupsOfAToken(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w, service := scopeWorld{c}, c.Any().API
		id, root := c.Create("default/orders", 1)[0], api.Caller{Principal: access.Bearer(c.RootToken)}
		producer, err := service.Transactions.Init(c.Context(), root, transactionapi.InitRequest{
			TransactionProducer: transactionapi.TransactionProducer{Name: "default/id"}, TransactionSettings: transactionapi.TransactionSettings{Timeout: time.Minute},
		})
		c.Must(err)
		for _, group := range []string{"mine", "theirs"} {
			c.Commit(id, group, 0)
			caller := groupapi.ClassicCaller{Group: groupapi.GroupName{Namespace: "default", Group: group}, Generation: -1}
			positions := []groupapi.ClassicPosition{{Stream: "orders", StoredPosition: groupapi.StoredPosition{Offset: new(meta.Offset)}}}
			c.Must(service.Classic.CommitIn(c.Context(), root, caller, positions, &transactionapi.JoinTransactionRequest{Producer: producer}))
		}
		check := func(token string, want ...string) {
			t.Helper()
			by, got := api.Caller{Principal: access.Bearer(token)}, map[string][]string{}
			positions, err := service.Groups.ListPositions(c.Context(), by, groupapi.PositionsRequest{ShardRef: api.RefOf(id)})
			c.Must(err)
			for _, p := range positions {
				got["positions"] = append(got["positions"], p.Group)
			}
			groups, _, err := service.Consumers.List(c.Context(), by, groupapi.ListGroupsRequest{})
			c.Must(err)
			for _, g := range groups {
				got["groups"] = append(got["groups"], strings.TrimPrefix(g.Name, "default/"))
			}
			for _, g := range askKafka[*kmsg.ListGroupsResponse](w, w.kafkaAs(token), &kmsg.ListGroupsRequest{}).Groups {
				got["Kafka groups"] = append(got["Kafka groups"], g.Group)
			}
			described, err := service.Transactions.Describe(c.Context(), by, producer.Name)
			c.Must(err)
			got["groups held back"] = described.Shards[0].HeldBack.Groups
			for _, list := range []string{"positions", "groups", "Kafka groups", "groups held back"} {
				if !slices.Equal(got[list], want) {
					t.Errorf("the list of %s = %v, want %v", list, got[list], want)
				}
			}
		}
		unscoped := w.token("consume:default")
		check(unscoped, "mine", "theirs")
		check(w.token("consume:default", "group:default/mine"), "mine")
		check(unscoped, "theirs")
		w.require(true)
		check(unscoped)
		check(c.RootToken, "mine", "theirs")
	})
}

func TestNoTokenOrJWTEscapesTheGroupScopesOfItsIssuer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/orders", 1)
		issuer := c.Any().ClientWith(w.token("all:default", "group:default/team-*")).Tokens
		for _, scopes := range [][]string{{"consume:default/orders"}, {"all:default"}, {"consume:default", "group:default/*"}, {"read:default", "group:*"}} {
			_, err := issuer.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: scopes})
			nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
			_, err = issuer.CreateJwt(c.Context(), &varvev1.CreateJwtRequest{Scopes: scopes})
			nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
		}
		child, err := issuer.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: []string{"consume:default", "group:default/team-a"}})
		c.Must(err)
		jwt, err := issuer.CreateJwt(c.Context(), &varvev1.CreateJwtRequest{Scopes: []string{"all:default", "group:default/team-*"}})
		c.Must(err)
		for kind, token := range map[string]string{"token": child.GetSecret(), "JWT": jwt.GetJwt()} {
			if own, other := w.mayCommit(c.Any(), token, "team-a"), w.mayCommit(c.Any(), token, "other"); !own || other {
				t.Errorf("the new %s may use its own group = %t and another = %t, want only its own", kind, own, other)
			}
		}
		manager, err := issuer.CreateToken(c.Context(), &varvev1.CreateTokenRequest{Scopes: []string{"tokens,read,manage:default"}})
		c.Must(err)
		if w.mayCommit(c.Any(), manager.GetSecret(), "other") {
			t.Error("a token without consume and without a group scope may use a group")
		}
		_, err = c.Any().ClientWith(manager.GetSecret()).Tokens.CreateJwt(c.Context(), &varvev1.CreateJwtRequest{Scopes: []string{"read:default", "group:default/other"}})
		nodetest.Refused(t, err, varvev1.Reason_REASON_PERMISSION_DENIED)
	})
}

func TestAPromotionStoresPositionsOnlyForATokenThatMayConsume(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/other", 1)
		copies := func(token string) varvev1connect.MigrationServiceClient {
			client := c.Any().ClientWith(token)
			return varvev1connect.NewMigrationServiceClient(client.HTTP2, client.URL)
		}
		promote := func(token, stream string, positions ...*varvev1.CopiedPosition) error {
			_, err := copies(token).BeginCopy(c.Context(), &varvev1.BeginCopyRequest{Stream: stream, Source: "kafka", Shards: 2})
			c.Must(err)
			_, err = copies(token).PromoteCopy(c.Context(), &varvev1.PromoteCopyRequest{Stream: stream, Shards: []*varvev1.PartitionEnd{{}, {Positions: positions}}})
			return err
		}
		scoped := w.token("read,append,manage:default/*", "group:default/mine")
		jwt, err := c.Any().ClientWith(scoped).Tokens.CreateJwt(c.Context(), &varvev1.CreateJwtRequest{Scopes: []string{"read,append,manage:default/*"}})
		c.Must(err)
		theirs := &varvev1.CopiedPosition{Group: "theirs"}
		for _, token := range []string{scoped, jwt.GetJwt()} {
			nodetest.Refused(t, promote(token, "default/orders", theirs), varvev1.Reason_REASON_PERMISSION_DENIED)
		}
		c.Must(promote(scoped, "default/orders", &varvev1.CopiedPosition{Group: "mine"}))
		c.Must(promote(jwt.GetJwt(), "default/without-groups"))
		c.Must(promote(w.token("append,consume,manage:default/*"), "default/any-group", theirs))
	})
}

func TestOnlyTheVerbConsumeChangesAQueue(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true, Flags: []string{allowReceiver}}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Append(c.Create(jobsStream, 1)[0], "job")
		_, err := c.Any().Client.Queues.ConfigureQueue(c.Context(), &varvev1.ConfigureQueueRequest{Stream: jobsStream, Group: "workers"})
		c.Must(err)
		commit := func(client *nodetest.Client, group string, position *varvev1.PositionCommit) error {
			return errorOf(client.Groups.CommitPositions(c.Context(), &varvev1.CommitPositionsRequest{
				Stream: jobsStream, Group: group, Rewind: !position.GetForget(), Commits: []*varvev1.PositionCommit{position},
			}))
		}
		move := &varvev1.PositionCommit{Position: &varvev1.PositionCommit_Offset{Offset: 1}}
		forget := &varvev1.PositionCommit{Position: &varvev1.PositionCommit_Forget{Forget: true}}
		remove := func(client *nodetest.Client, group string) error {
			return errorOf(client.Consumers.DeleteGroup(c.Context(), &varvev1.DeleteGroupRequest{Group: "n/" + group, Streams: []string{jobsStream}}))
		}
		token := w.token("read,manage:n/*", "group:n/*")
		checkRefusals := func(kind string) {
			t.Helper()
			for _, n := range c.Nodes {
				reader := n.ClientWith(token)
				for call, err := range map[string]error{
					"moving":     commit(reader, "workers", move),
					"forgetting": commit(reader, "workers", forget),
					"deleting":   remove(reader, "workers"),
				} {
					if nodetest.Detail(err).GetReason() != varvev1.Reason_REASON_PERMISSION_DENIED {
						t.Fatalf("%s %s through broker %s: error = %v, want permission denied", call, kind, n.ID, err)
					}
				}
			}
		}
		checkRefusals("a queue")
		(&pushWorld{queueWorld: &queueWorld{Cluster: c, ctx: t.Context()}}).push(nil)
		checkRefusals("a queue with a push")

		reader := c.Any().ClientWith(token)
		c.Must(commit(reader, "readers", move))
		c.Must(commit(reader, "readers", forget))
		c.Must(commit(reader, "readers", move))
		c.Must(remove(reader, "readers"))
		c.Must(commit(c.Any().ClientWith(w.token("consume:n/*", "group:n/*")), "workers", move))
		c.Must(remove(c.Any().ClientWith(w.token("consume,manage:n/*", "group:n/workers")), "workers"))
	})
}

func TestKafkasCallsOnPositionsLeaveAQueueAsItIs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		id := c.Create("default/orders", 1)[0]
		c.Append(id, "job")
		_, err := c.Any().Client.Queues.ConfigureQueue(c.Context(), &varvev1.ConfigureQueueRequest{Stream: "default/orders", Group: "jobs"})
		c.Must(err)
		conn := w.kafkaAs(w.token("read:default/orders", "group:default/jobs"))
		committed := askKafka[*kmsg.OffsetCommitResponse](w, conn, &kmsg.OffsetCommitRequest{
			Version: 8, Group: "jobs", Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}},
		})
		if committed.Topics[0].Partitions[0].ErrorCode == 0 {
			t.Error("the commit to a queue has code 0, want a refusal")
		}
		deleted := askKafka[*kmsg.OffsetDeleteResponse](w, conn, &kmsg.OffsetDeleteRequest{
			Group: "jobs", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}},
		})
		if deleted.ErrorCode != 0 || deleted.Topics[0].Partitions[0].ErrorCode == 0 {
			t.Errorf("the removal of a queue's position = %+v, want a refusal for the partition", deleted)
		}
		askKafka[*kmsg.DeleteGroupsResponse](w, conn, &kmsg.DeleteGroupsRequest{Groups: []string{"jobs"}})
		stored, err := c.Any().Broker.Positions(c.Context(), id, "jobs")
		c.Must(err)
		if len(stored.Groups) != 1 || stored.Groups[0].Queue == nil || stored.Groups[0].Offset != 0 {
			t.Errorf("positions = %+v, want the queue at offset 0", stored.Groups)
		}
	})
}

func TestAReaderWithAGroupScopeCannotFenceAProducer(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/orders", 1)
		request := transactionapi.InitRequest{
			TransactionProducer: transactionapi.TransactionProducer{Name: "default/id"}, TransactionSettings: transactionapi.TransactionSettings{Timeout: time.Minute},
		}
		for scopes, want := range map[string]error{
			"append:default/orders":                  nil,
			"consume:default/orders":                 nil,
			"consume:default/orders group:default/*": nil,
			"read:default/orders":                    meta.ErrDenied,
			"read:default/orders group:default/mine": meta.ErrDenied,
			"read:* group:*":                         meta.ErrDenied,
		} {
			by := api.Caller{Principal: access.Bearer(w.token(strings.Fields(scopes)...))}
			if _, err := c.Any().API.Transactions.Init(c.Context(), by, request); !errors.Is(err, want) {
				t.Errorf("taking a transactional id with the scopes %s: error = %v, want %v", scopes, err, want)
			}
		}
	})
}

func TestEveryBrokerFollowsTheRequirementOfGroupScopes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/orders", 1)
		unscoped, scoped := w.token("consume:default"), w.token("consume:default", "group:default/*")
		for _, required := range []bool{false, true, false} {
			w.require(required)
			c.Settle()
			for _, n := range c.Nodes {
				got := []bool{w.mayCommit(n, unscoped, "g"), w.mayCommit(n, scoped, "g"), w.mayCommit(n, c.RootToken, "g")}
				if want := []bool{!required, true, true}; !slices.Equal(got, want) {
					t.Errorf("broker %s, required = %t: a token without a scope, one with it and the root token may commit = %v, want %v", n.ID, required, got, want)
				}
			}
		}
	})
}

func TestAMemberWithoutAGroupScopeOutlastsAnOutageOfTheCatalog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/orders", 1)
		consumers, by := c.Any().API.Consumers, api.Caller{Principal: access.Bearer(w.token("consume:default/orders"))}
		member := groupapi.MemberRef{GroupRef: groupapi.GroupRef{Group: "g", Streams: []string{"orders"}}, Member: "m"}
		_, err := consumers.Join(c.Context(), by, groupapi.JoinRequest{MemberRef: member})
		c.Must(err)
		defer c.CatalogOutage()()
		for range 5 {
			c.Advance(3 * time.Second)
			if _, err := consumers.Heartbeat(c.Context(), by, groupapi.HeartbeatRequest{MemberRef: member}); err != nil {
				t.Fatalf("a heartbeat during the outage fails: %v", err)
			}
		}
	})
}

func TestGroupScopesSurviveARestore(t *testing.T) {
	for _, source := range []string{"snapshot", "journal"} {
		t.Run(source, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
				w := scopeWorld{c}
				c.Archive(c.Create("default/orders", 1)[0], "one")
				var options restore.Options
				c.Snapshot()
				unscoped, scoped := w.token("consume:default"), w.token("consume:default", "group:default/g")
				w.require(true)
				if source == "snapshot" {
					options.Snapshot = c.Snapshot()
				}
				c.Settle()
				c.Kill()
				next := nodetest.New(t, nodetest.Options{Tokens: true, Bucket: c.Bucket})
				_, err := next.Restore(options)
				next.Must(err)
				next.Start()
				w = scopeWorld{next}
				_, err = next.Any().Client.Tokens.EnableToken(next.Context(), &varvev1.EnableTokenRequest{Recursive: true})
				next.Must(err)
				got := []bool{w.mayCommit(next.Any(), scoped, "g"), w.mayCommit(next.Any(), scoped, "other"), w.mayCommit(next.Any(), unscoped, "other")}
				if !slices.Equal(got, []bool{true, false, false}) {
					t.Errorf("commits to the scope's group, to another, and without a scope are allowed = %v, want only the first", got)
				}
			})
		})
	}
}

func TestACLsShowGroupScopes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create("default/orders", 1)
		check := func(token string, kind kmsg.ACLResourceType, want ...string) {
			t.Helper()
			var got []string
			for _, r := range askKafka[*kmsg.DescribeACLsResponse](w, w.kafkaAs(token), &kmsg.DescribeACLsRequest{
				Version: 3, ResourceType: kind, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
				Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAny,
			}).Resources {
				got = append(got, fmt.Sprint(r.ResourcePatternType, " ", r.ResourceName))
			}
			if !slices.Equal(got, want) {
				t.Errorf("the ACLs for READ on the kind %s = %q, want %q", kind, got, want)
			}
		}
		unscoped := w.token("consume:default")
		scoped := w.token("read,consume:default/orders", "group:default/id:Order=20Service", "group:default/team-*", "group:shop/g")
		check(scoped, kmsg.ACLResourceTypeGroup, "LITERAL Order Service", "PREFIXED team-")
		check(scoped, kmsg.ACLResourceTypeTopic, "LITERAL orders")
		check(unscoped, kmsg.ACLResourceTypeGroup, "LITERAL *")
		w.require(true)
		check(unscoped, kmsg.ACLResourceTypeGroup)
	})
}
