package connect

import (
	"context"
	"errors"
	"math"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/varve-io/varve/meta"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
)

// This file has both ends of TransactionService.

type transactionService struct{ *Server }

func (s *transactionService) InitTransactions(ctx context.Context, r *varvev1.InitTransactionsRequest) (*varvev1.InitTransactionsResponse, error) {
	out, err := s.api.Transactions.Init(ctx, callerOf(ctx), transactionapi.InitRequest{
		TransactionProducer: transactionapi.TransactionProducer{Name: r.GetId()},
		TransactionSettings: transactionapi.TransactionSettings{Timeout: r.GetTimeout().AsDuration(), Archive: r.GetArchive(), Temporary: r.GetTemporary()},
	})
	return &varvev1.InitTransactionsResponse{Producer: transactionProducerOut(out)}, err
}

func (f *forwarder) InitTransactions(ctx context.Context, r transactionapi.InitRequest) (transactionapi.TransactionProducer, error) {
	out, err := f.transactions.InitTransactions(via(ctx, f), &varvev1.InitTransactionsRequest{
		Id: r.Name, Timeout: durationpb.New(r.Timeout), Archive: r.Archive, Temporary: r.Temporary,
	})
	return transactionProducerIn(out.GetProducer()), leaderErrorIn(err)
}

func (s *transactionService) EndTransaction(ctx context.Context, r *varvev1.EndTransactionRequest) (*varvev1.EndTransactionResponse, error) {
	out, err := s.api.Transactions.End(ctx, callerOf(ctx), transactionapi.EndRequest{Producer: transactionProducerIn(r.GetProducer()), Commit: r.GetCommit()})
	if errors.Is(err, transactionapi.ErrUnknownProducer) {
		err = meta.Errorf(meta.ErrNotFound, "%v", err)
	}
	return &varvev1.EndTransactionResponse{Producer: transactionProducerOut(out)}, err
}

func (f *forwarder) EndTransaction(ctx context.Context, r transactionapi.EndRequest) (transactionapi.TransactionProducer, error) {
	out, err := f.transactions.EndTransaction(via(ctx, f), &varvev1.EndTransactionRequest{Producer: transactionProducerOut(r.Producer), Commit: r.Commit})
	return transactionProducerIn(out.GetProducer()), leaderErrorIn(err)
}

func (s *transactionService) JoinTransaction(ctx context.Context, r *varvev1.JoinTransactionRequest) (*varvev1.JoinTransactionResponse, error) {
	begin, err := s.api.Transactions.Join(ctx, callerOf(ctx), transactionapi.JoinTransactionRequest{
		Producer: transactionProducerIn(r.GetProducer()), Shards: each(r.GetShards(), transactionShardIn), Verify: r.GetVerify(),
	})
	return &varvev1.JoinTransactionResponse{Marker: begin.AppendTo(nil)}, err
}

func (f *forwarder) JoinTransaction(ctx context.Context, r transactionapi.JoinTransactionRequest) (transactionapi.Marker, error) {
	out, err := f.transactions.JoinTransaction(via(ctx, f), &varvev1.JoinTransactionRequest{
		Producer: transactionProducerOut(r.Producer), Shards: each(r.Shards, transactionShardOut), Verify: r.Verify,
	})
	if err != nil {
		return transactionapi.Marker{}, leaderErrorIn(err)
	}
	if begin := transactionapi.DecodeMarker(out.GetMarker()); begin != nil {
		return *begin, nil
	}
	return transactionapi.Marker{}, errMarker
}

var errMarker = meta.Invalidf("the marker of a transaction is malformed")

func (s *transactionService) ListTransactions(ctx context.Context, r *varvev1.ListTransactionsRequest) (*varvev1.ListTransactionsResponse, error) {
	list, err := s.api.Transactions.List(ctx, callerOf(ctx), transactionapi.ListTransactionsRequest{Namespace: r.GetNamespace(), Partition: r.Partition})
	return &varvev1.ListTransactionsResponse{Transactions: each(list, transactionOut)}, err
}

func (f *forwarder) ListTransactions(ctx context.Context, r transactionapi.ListTransactionsRequest) ([]transactionapi.Transaction, error) {
	out, err := f.transactions.ListTransactions(via(ctx, f), &varvev1.ListTransactionsRequest{Namespace: r.Namespace, Partition: r.Partition})
	return each(out.GetTransactions(), transactionIn), leaderErrorIn(err)
}

func (s *transactionService) DescribeTransaction(ctx context.Context, r *varvev1.DescribeTransactionRequest) (*varvev1.DescribeTransactionResponse, error) {
	t, err := s.api.Transactions.Describe(ctx, callerOf(ctx), r.GetId())
	return &varvev1.DescribeTransactionResponse{Transaction: transactionOut(t)}, err
}

func (f *forwarder) DescribeTransaction(ctx context.Context, id string) (transactionapi.Transaction, error) {
	out, err := f.transactions.DescribeTransaction(via(ctx, f), &varvev1.DescribeTransactionRequest{Id: id})
	return transactionIn(out.GetTransaction()), leaderErrorIn(err)
}

func (s *transactionService) AbortTransaction(ctx context.Context, r *varvev1.AbortTransactionRequest) (*varvev1.AbortTransactionResponse, error) {
	aborted, err := s.api.Transactions.Abort(ctx, callerOf(ctx), transactionapi.AbortRequest{ID: r.GetId(), Delete: r.GetDelete()})
	return &varvev1.AbortTransactionResponse{Aborted: aborted}, err
}

func (f *forwarder) AbortTransaction(ctx context.Context, r transactionapi.AbortRequest) (bool, error) {
	out, err := f.transactions.AbortTransaction(via(ctx, f), &varvev1.AbortTransactionRequest{Id: r.ID, Delete: r.Delete})
	return out.GetAborted(), leaderErrorIn(err)
}

func transactionProducerIn(m *varvev1.TransactionProducer) transactionapi.TransactionProducer {
	epoch := int16(min(max(m.GetEpoch(), -1), math.MaxInt16)) // No producer has either bound.
	return transactionapi.TransactionProducer{Name: m.GetId(), ProducerEpoch: transactionapi.ProducerEpoch{ID: m.GetProducerId(), Epoch: epoch}}
}

func transactionProducerOut(p transactionapi.TransactionProducer) *varvev1.TransactionProducer {
	return &varvev1.TransactionProducer{Id: p.Name, ProducerId: p.ID, Epoch: int32(p.Epoch)}
}

func transactionIn(m *varvev1.Transaction) transactionapi.Transaction {
	return transactionapi.Transaction{
		Producer: transactionProducerIn(m.GetProducer()), Phase: transactionapi.TransactionPhase(m.GetState()), Began: meta.MicrosOf(m.GetBeginTime().AsTime()),
		Timeout: m.GetTimeout().AsDuration(), ShardCount: int(m.GetShardCount()), Shards: each(m.GetShards(), transactionShardIn),
	}
}

func transactionOut(t transactionapi.Transaction) *varvev1.Transaction {
	m := &varvev1.Transaction{
		Producer: transactionProducerOut(t.Producer), State: string(t.Phase), Timeout: durationpb.New(t.Timeout),
		ShardCount: uint32(t.ShardCount), Shards: each(t.Shards, transactionShardOut),
	}
	if t.Began != 0 {
		m.BeginTime = timestamppb.New(t.Began.Time())
	}
	return m
}

func transactionShardIn(m *varvev1.TransactionShard) transactionapi.TransactionShard {
	return transactionapi.TransactionShard{
		ShardRef: shardRefIn(m, new(m.GetIncarnation())), Lineage: meta.Lineage(m.GetLineage()),
		Appends: m.GetAppends(), Consumes: m.GetConsumes(), HeldBack: heldBackIn(m.GetHeldBack()),
	}
}

func transactionShardOut(s transactionapi.TransactionShard) *varvev1.TransactionShard {
	m := &varvev1.TransactionShard{
		Stream: s.Stream.Name, Shard: s.Shard, Lineage: uint64(s.Lineage), Appends: s.Appends, Consumes: s.Consumes, HeldBack: heldBackOut(s.HeldBack),
	}
	if s.Stream.Incarnation != nil {
		m.Incarnation = uint64(*s.Stream.Incarnation)
	}
	return m
}

func heldBackIn(m *varvev1.HeldBack) *transactionapi.HeldBack {
	if m == nil {
		return nil
	}
	return &transactionapi.HeldBack{First: meta.Offset(m.GetFirstOffset()), Records: m.GetRecords(), Groups: m.GetGroups(), Unknown: m.GetUnknownReason()}
}

func heldBackOut(h *transactionapi.HeldBack) *varvev1.HeldBack {
	if h == nil {
		return nil
	}
	return &varvev1.HeldBack{FirstOffset: uint64(h.First), Records: h.Records, Groups: h.Groups, UnknownReason: h.Unknown}
}
