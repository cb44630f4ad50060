package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// transactionStates has Kafka's names for the phases.
var transactionStates = map[transactionapi.TransactionPhase]string{
	"empty": "Empty", "open": "Ongoing", "committing": "PrepareCommit", "aborting": "PrepareAbort", "committed": "CompleteCommit", "aborted": "CompleteAbort",
}

// listTransactions answers only on the coordinator, because clients ask every broker.
func (s *Server) listTransactions(ctx context.Context, c *call, r *kmsg.ListTransactionsRequest) kmsg.Response {
	pattern, err := api.CompilePattern(cmp.Or(valueOf(r.TransactionalIDPattern), "(?s).*"))
	if err != nil {
		return &kmsg.ListTransactionsResponse{ErrorCode: c.code(refuse(CodeInvalidRegularExpression, "%v", err), nil)}
	}
	list, err := s.api.Transactions.List(ctx, c.caller.WithoutForwarding(), transactionapi.ListTransactionsRequest{Namespace: c.namespace, Finished: true})
	out := &kmsg.ListTransactionsResponse{}
	if err != nil && api.Classify(err).Class == api.ClassNotLeader {
		return out
	}
	if len(list) > 0 { // Every broker knows the ids of a coordinator that hibernates.
		leader, failed := s.api.Transactions.Locate(ctx, c.caller, c.namespace)
		if err = failed; leader != s.api.BrokerID() {
			list = nil
		}
	}
	slices.Sort(r.StateFilters)
	slices.Sort(r.ProducerIDFilters)
	for _, t := range list {
		id, state := strings.TrimPrefix(t.Producer.Name, c.namespace+"/"), transactionStates[t.Phase]
		_, ofState := slices.BinarySearch(r.StateFilters, state)
		_, ofProducer := slices.BinarySearch(r.ProducerIDFilters, t.Producer.ID)
		old := r.DurationFilterMillis < 0 || t.Phase.Unfinished() && time.Since(t.Began.Time()).Milliseconds() > r.DurationFilterMillis
		if !old || !ofState && len(r.StateFilters) > 0 || !ofProducer && len(r.ProducerIDFilters) > 0 || !pattern.MatchString(id) {
			continue
		}
		if !c.reserve(int64(elementBytes + len(t.Producer.Name))) {
			out.TransactionStates, err = nil, errNoMemory
			break
		}
		out.TransactionStates = append(out.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
			TransactionalID: id, ProducerID: t.Producer.ID, TransactionState: state,
		})
	}
	out.ErrorCode = c.transactionCode(err, true)
	return out
}

func (s *Server) describeTransactions(ctx context.Context, c *call, r *kmsg.DescribeTransactionsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := &kmsg.DescribeTransactionsResponse{}
	for _, id := range withoutRepeats(r.TransactionalIDs, itself) {
		t, err := s.api.Transactions.Describe(ctx, c.caller, c.namespace+"/"+id)
		if !c.reserve(int64(elementBytes * len(t.Shards))) {
			t, err = transactionapi.Transaction{}, errNoMemory
		}
		state := kmsg.DescribeTransactionsResponseTransactionState{
			ErrorCode: c.transactionCode(err, true), TransactionalID: id, State: transactionStates[t.Phase], StartTimestamp: -1,
			TimeoutMillis: int32(t.Timeout.Milliseconds()), ProducerID: t.Producer.ID, ProducerEpoch: t.Producer.Epoch,
		}
		if err != nil && api.Classify(err).Class == api.ClassNotFound {
			state.ErrorCode = CodeTransactionalIDNotFound
		}
		if t.Phase.Unfinished() {
			state.StartTimestamp, state.Topics = int64(t.Began/1000), c.appendedTopics(t.Shards)
		}
		out.TransactionStates = append(out.TransactionStates, state)
	}
	return out
}

func (c *call) appendedTopics(shards []transactionapi.TransactionShard) (topics []kmsg.DescribeTransactionsResponseTransactionStateTopic) {
	for _, shard := range shards {
		if !shard.Appends {
			continue
		}
		if name := strings.TrimPrefix(shard.Stream.Name, c.namespace+"/"); len(topics) == 0 || topics[len(topics)-1].Topic != name {
			topics = append(topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: name})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, int32(shard.Shard))
	}
	return topics
}

func (s *Server) describeProducers(ctx context.Context, c *call, r *kmsg.DescribeProducersRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := &kmsg.DescribeProducersResponse{}
	for _, t := range r.Topics {
		topic := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		for _, number := range t.Partitions {
			var producers []transactionapi.ShardProducer
			stream, err := c.stream(t.Topic)
			if err == nil {
				producers, err = s.api.Transactions.Producers(ctx, c.caller, api.ShardRef{Stream: stream, Shard: uint32(number)})
			}
			if !c.reserve(int64(elementBytes * len(producers))) {
				producers, err = nil, errNoMemory
			}
			partition := kmsg.DescribeProducersResponseTopicPartition{Partition: number, ErrorCode: c.readCode(err)}
			for _, p := range producers {
				active := kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: int64(p.LastTime / 1000),
					CoordinatorEpoch: -1, CurrentTxnStartOffset: -1,
				}
				if open := p.Transaction; open != nil && open.First < open.Next {
					active.CurrentTxnStartOffset = int64(open.First)
				}
				partition.ActiveProducers = append(partition.ActiveProducers, active)
			}
			topic.Partitions = append(topic.Partitions, partition)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}
