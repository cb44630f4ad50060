package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/groupapi"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// This file has the requests of transactional producers. From these versions on, they follow KIP-890: they do
// not announce partitions and groups, and get a new epoch for each transaction.
const produceJoins, offsetCommitJoins, endRenews = 12, 5, 5

// The bits of a batch's attributes.
const transactionalBit, controlBit = 1 << 4, 1 << 5

func (c *call) producer(id string, producer int64, epoch int16) transactionapi.TransactionProducer {
	return transactionapi.TransactionProducer{Name: c.namespace + "/" + id, ProducerEpoch: transactionapi.ProducerEpoch{ID: producer, Epoch: epoch}}
}

// transactionCode returns the code of a coordinator's error, which may be nil. Only newer clients know PRODUCER_FENCED.
func (c *call) transactionCode(err error, knowsFenced bool) int16 {
	code := c.code(err, groupCodes)
	switch {
	case code == CodeInvalidProducerEpoch && knowsFenced:
		return CodeProducerFenced
	case code == CodeGroupAuthorizationFailed: // Clients give up at once after this code.
		return CodeTransactionalIDAuthorizationFailed
	case errors.Is(err, transactionapi.ErrTransactionState):
		return CodeInvalidTxnState
	case errors.Is(err, transactionapi.ErrTransactionTimeout):
		return CodeInvalidTransactionTimeout
	case code == CodeGroupIDNotFound:
		return CodeCoordinatorNotAvailable
	case code == CodeInvalidRequest, errors.Is(err, meta.ErrExhausted): // The response has no place for the reason.
		c.conn.server.warn("a request of a transactional producer was refused", "client", c.host, "error", err)
	}
	return code
}

// notJoinedCode returns the code for a batch or a position that the coordinator has refused, or else 0.
func notJoinedCode(err error, knowsAbortable bool) int16 {
	if !errors.Is(err, transactionapi.ErrNotJoined) {
		return CodeNone
	}
	switch api.Classify(err).Class {
	case api.ClassInvalid:
		if knowsAbortable { // The other code is fatal to the producer.
			return CodeTransactionAbortable
		}
		return CodeInvalidTxnState
	case api.ClassDenied:
		return CodeTransactionalIDAuthorizationFailed
	}
	return CodeNone
}

// clearTransactional removes the transactional bit of a batch that is not validated yet.
// The released SDKs take it for corruption. A wrong checksum stays wrong.
func clearTransactional(records []byte) {
	const magicAt, checksumAt, attributesAt = 16, 17, 21
	if len(records) < batch.HeaderSize || records[magicAt] != 2 || records[attributesAt+1]&transactionalBit == 0 {
		return
	}
	attributes := records[attributesAt : attributesAt+2]
	before := crc.Sum(attributes)
	attributes[1] &^= transactionalBit
	sum := crc.Join(before^crc.Sum(attributes), binary.BigEndian.Uint32(records[checksumAt:]), len(records)-attributesAt-2)
	binary.BigEndian.PutUint32(records[checksumAt:], sum)
}

// addOffsetsToTxn only opens the transaction. Positions are in the shards that they belong to, which TxnOffsetCommit names.
func (s *Server) addOffsetsToTxn(ctx context.Context, c *call, r *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	join := transactionapi.JoinTransactionRequest{Producer: c.producer(r.TransactionalID, r.ProducerID, r.ProducerEpoch)}
	_, err := s.api.Transactions.Join(ctx, c.caller.WithoutForwarding(), join)
	return &kmsg.AddOffsetsToTxnResponse{ErrorCode: c.transactionCode(err, r.Version >= 2)}
}

func (s *Server) endTxn(ctx context.Context, c *call, r *kmsg.EndTxnRequest) kmsg.Response {
	next, err := s.api.Transactions.End(ctx, c.caller.WithoutForwarding(), transactionapi.EndRequest{
		Producer: c.producer(r.TransactionalID, r.ProducerID, r.ProducerEpoch), Commit: r.Commit, KeepEpoch: r.Version < endRenews, RefuseEmpty: true,
	})
	if err != nil {
		next.ID, next.Epoch = -1, -1
	}
	if r.Commit && errors.Is(err, transactionapi.ErrForgottenID) {
		// An earlier attempt may have committed. Unless they are fenced, clients run the transaction again.
		err = transactionapi.ErrUnknownProducer
	}
	return &kmsg.EndTxnResponse{ErrorCode: c.transactionCode(err, r.Version >= 2), ProducerID: next.ID, ProducerEpoch: next.Epoch}
}

func (s *Server) txnOffsetCommit(ctx context.Context, c *call, r *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	var positions []groupapi.ClassicPosition
	for _, t := range r.Topics {
		_, bad := c.streamName(t.Topic)
		for _, p := range t.Partitions {
			at := partitionPosition(t.Topic, p.Partition, bad)
			if p.Offset >= 0 {
				at.Offset, at.Metadata = new(meta.Offset(p.Offset)), strings.ToValidUTF8(valueOf(p.Metadata), "\uFFFD")
			}
			at.LeaderEpoch = epochToStore(p.LeaderEpoch)
			positions = append(positions, at)
		}
	}
	join := transactionapi.JoinTransactionRequest{Producer: c.producer(r.TransactionalID, r.ProducerID, r.ProducerEpoch), Verify: r.Version < offsetCommitJoins}
	err := s.api.Classic.CommitIn(ctx, c.caller, c.member(r.Group, r.MemberID, r.InstanceID, r.Generation), positions, &join)
	code := cmp.Or(notJoinedCode(err, r.Version >= 4), c.groupCode(err))
	switch code {
	case CodeGroupIDNotFound, CodeStaleMemberEpoch, CodeFencedMemberEpoch:
		code = CodeIllegalGeneration
	case CodeGroupMaxSizeReached, CodeInvalidRequest:
		code = CodeInvalidCommitOffsetSize
	}
	out := &kmsg.TxnOffsetCommitResponse{}
	for _, t := range r.Topics {
		topic := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic}
		for i, p := range t.Partitions {
			own := cmp.Or(code, c.positionCode(positions[i].Err, CodeInvalidGroupID))
			if own == CodeRequestTimedOut { // franz-go would neither retry nor abort.
				own = CodeCoordinatorLoadInProgress
			}
			topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: own})
		}
		out.Topics, positions = append(out.Topics, topic), positions[len(t.Partitions):]
	}
	return out
}
