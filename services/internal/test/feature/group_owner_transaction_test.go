package feature_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/protocol/kafka"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func (w scopeWorld) initKafkaProducer(conn *nodetest.KafkaConn, id string) *kmsg.InitProducerIDResponse {
	w.T.Helper()
	askKafka[*kmsg.FindCoordinatorResponse](w, conn, &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: id, CoordinatorType: 1})
	return askKafka[*kmsg.InitProducerIDResponse](w, conn, &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1})
}

// commitInTransaction commits a position without naming a member, as older clients do, and returns the code of that.
func (w scopeWorld) commitInTransaction(conn *nodetest.KafkaConn, group, topic string, offset int64) int16 {
	w.T.Helper()
	const id = "mover"
	p := w.initKafkaProducer(conn, id)
	askKafka[*kmsg.AddOffsetsToTxnResponse](w, conn, &kmsg.AddOffsetsToTxnRequest{TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: group})
	answer := askKafka[*kmsg.TxnOffsetCommitResponse](w, conn, &kmsg.TxnOffsetCommitRequest{
		Version: 3, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}},
	})
	askKafka[*kmsg.EndTxnResponse](w, conn, &kmsg.EndTxnRequest{TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: true})
	return answer.Topics[0].Partitions[0].ErrorCode
}

func TestOnlyAnOwnerResetsAGroupInATransaction(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		orders := c.Create(sharedStream, 1)[0]
		c.Create("default/refunds", 1)
		c.Append(orders, "a", "b", "c")
		token := w.token("read,consume:default")
		consumer := w.kafkaAs(token)
		check := func(what string, conn *nodetest.KafkaConn, group, topic string, offset int64, want int16) {
			t.Helper()
			if got := w.commitInTransaction(conn, group, topic, offset); got != want {
				t.Errorf("%s has code %d, want %d", what, got, want)
			}
		}
		for offset := range int64(2) {
			check("the commit of a consumer that assigns itself partitions", consumer, "assigns-itself", "orders", offset, 0)
		}

		joined := w.joinKafka(consumer, "billing", "orders")
		askKafka[*kmsg.SyncGroupResponse](w, consumer, &kmsg.SyncGroupRequest{Group: "billing", MemberID: joined.MemberID, Generation: joined.Generation})
		check("the commit of a member's producer", consumer, "billing", "orders", 1, 0)
		check("a reset on a stream that no member reads", consumer, "billing", "refunds", 0, kafka.CodeGroupAuthorizationFailed)
		askKafka[*kmsg.LeaveGroupResponse](w, consumer, &kmsg.LeaveGroupRequest{Group: "billing", MemberID: joined.MemberID})
		check("a reset of a group without members", consumer, "billing", "orders", 3, kafka.CodeGroupAuthorizationFailed)
		if got := c.Position(orders, "billing"); got != 1 {
			t.Errorf("the position after a consumer's reset = %d, want 1", got)
		}

		w.consumeAsUsual(c.Any().ClientWith(token))
		check("a reset of a native group", consumer, "readers", "orders", 3, kafka.CodeGroupAuthorizationFailed)
		check("a manager's reset", w.kafkaAs(w.token("consume,manage:default")), "billing", "orders", 2, 0)
	})
}

func TestAGroupScopeAllowsTheTransactionalIDsOfKafkaConnect(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Tokens: true}, func(t *testing.T, c *nodetest.Cluster) {
		w := scopeWorld{c}
		c.Create(sharedStream, 1)
		worker := w.kafkaAs(w.token("read,append,manage:default/connect-*", "group:default/etl"))
		for id, want := range map[string]int16{
			"connect-cluster-etl":   0, // The leader of the workers.
			"etl-source-0":          0, // A task.
			"connect-cluster-etl2":  kafka.CodeTransactionalIDAuthorizationFailed,
			"connect-cluster-other": kafka.CodeTransactionalIDAuthorizationFailed,
		} {
			if got := w.initKafkaProducer(worker, id).ErrorCode; got != want {
				t.Errorf("taking the id %s has code %d, want %d", id, got, want)
			}
		}
	})
}
