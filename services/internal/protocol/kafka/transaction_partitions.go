package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// addPartitionsToTxn serves one transaction, or from version 4 several.
func (s *Server) addPartitionsToTxn(ctx context.Context, c *call, r *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	out := &kmsg.AddPartitionsToTxnResponse{}
	if r.Version >= 4 {
		for _, t := range r.Transactions {
			out.Transactions = append(out.Transactions, s.addPartitions(ctx, c, t, r.Version))
		}
		return out
	}
	only := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: r.TransactionalID, ProducerID: r.ProducerID, ProducerEpoch: r.ProducerEpoch}
	for _, t := range r.Topics {
		only.Topics = append(only.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic(t))
	}
	for _, t := range s.addPartitions(ctx, c, only, r.Version).Topics {
		topic := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition(p))
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}

func (s *Server) addPartitions(ctx context.Context, c *call, r kmsg.AddPartitionsToTxnRequestTransaction, version int16) kmsg.AddPartitionsToTxnResponseTransaction {
	join := transactionapi.JoinTransactionRequest{Producer: c.producer(r.TransactionalID, r.ProducerID, r.ProducerEpoch), Verify: r.VerifyOnly}
	for _, t := range r.Topics {
		stream, _ := c.stream(t.Topic) // Join refuses the empty name.
		for _, p := range t.Partitions {
			join.Shards = append(join.Shards, transactionapi.TransactionShard{ShardRef: api.ShardRef{Stream: stream, Shard: uint32(p)}, Appends: true})
		}
	}
	var results []int16
	if r.VerifyOnly { // Each partition has its own answer.
		for one := range slices.Chunk(join.Shards, 1) {
			join.Shards = one
			results = append(results, s.joinShards(ctx, c, join, version)...)
		}
	} else {
		results = s.joinShards(ctx, c, join, version)
	}
	out := kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: r.TransactionalID}
	for _, t := range r.Topics {
		topic := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: t.Topic}
		for i, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: p, ErrorCode: results[i]})
		}
		out.Topics, results = append(out.Topics, topic), results[len(t.Partitions):]
	}
	return out
}

// joinShards joins all shards or none, and returns the code of each.
func (s *Server) joinShards(ctx context.Context, c *call, join transactionapi.JoinTransactionRequest, version int16) []int16 {
	_, err := s.api.Transactions.Join(ctx, c.caller.WithoutForwarding(), join)
	code := c.transactionCode(err, version >= 2)
	if refused, ok := errors.AsType[*transactionapi.ShardRefused](err); ok && !api.Classify(err).Retryable {
		results := slices.Repeat([]int16{CodeOperationNotAttempted}, len(join.Shards))
		results[refused.Index] = c.code(err, codes{api.ClassInvalid: CodeUnknownTopicOrPartition})
		return results
	}
	if code == CodeInvalidTxnState && join.Verify && version >= 5 {
		code = CodeTransactionAbortable
	}
	return slices.Repeat([]int16{code}, len(join.Shards))
}
