package transactionapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/feature/transaction"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/replica"
	"github.com/varve-io/varve/services/internal/replica/participant"
)

// TransactionCall is a call between brokers that concerns one shard. All but [CutCall] can be repeated.
type TransactionCall interface {
	// run fails with a [meta.NotLeader] if another broker must run the call.
	run(context.Context, *state, meta.ShardID) (TransactionReply, error)
}

// TransactionReply has the result of a [TransactionCall], if that has one.
type TransactionReply struct {
	HeldBack *HeldBack
	Offset   meta.Offset
	Marker   *Marker
	Cut      entry.Stamp
}

type (
	// EndCall stores an end marker.
	EndCall struct {
		Marker
		After TransactionSnapshotCut
	}
	// ArchiveCall archives what the shard has committed.
	ArchiveCall struct{}
	// InspectCall returns whom a transaction holds back.
	InspectCall struct{ Marker }
	// SpillCall archives a chunk of aborted ranges as a record, and returns its offset.
	SpillCall struct{ Value []byte }
	// ResolveCall is [transaction.Coordinator.Resolve].
	ResolveCall struct{ Marker }
	// AbandonCall is [transaction.Coordinator.Abandon].
	AbandonCall struct{}
	// CutCall is [transaction.Coordinator.Cut] for a shard of the coordinators' log.
	CutCall struct{ Snapshot meta.SnapshotID }
)

// DecodeMarker returns nil for anything but an encoded marker.
func DecodeMarker(b []byte) *Marker {
	if len(b) == 0 {
		return nil
	}
	m, err := participant.DecodeMarker(b)
	if err != nil {
		return nil
	}
	return &m
}

func (call EndCall) run(ctx context.Context, c *state, id meta.ShardID) (r TransactionReply, _ error) {
	return r, c.broker.EndTransaction(ctx, id, call.Marker, call.After.Snapshot, call.After.At)
}

func (ArchiveCall) run(ctx context.Context, c *state, id meta.ShardID) (r TransactionReply, _ error) {
	return r, c.broker.Archive(ctx, id)
}

func (call InspectCall) run(ctx context.Context, c *state, id meta.ShardID) (r TransactionReply, err error) {
	r.HeldBack, err = c.heldBack(ctx, id, call.Marker)
	return r, err
}

func (call SpillCall) run(ctx context.Context, c *state, id meta.ShardID) (r TransactionReply, _ error) {
	stored, err := c.transactionLog.AppendTo(ctx, id, broker.Append{Level: replica.Archive}, [][]byte{call.Value})
	r.Offset = stored.First
	return r, err
}

func (call ResolveCall) run(ctx context.Context, c *state, id meta.ShardID) (r TransactionReply, err error) {
	r.Marker, err = c.transactions.Resolve(ctx, id, call.Marker)
	return r, err
}

func (AbandonCall) run(ctx context.Context, c *state, id meta.ShardID) (r TransactionReply, _ error) {
	return r, c.transactions.Abandon(ctx, id)
}

func (call CutCall) run(ctx context.Context, c *state, id meta.ShardID) (r TransactionReply, _ error) {
	// Any broker could answer for a hibernating log, but the cut belongs to the one that will wake it.
	partition := id.Shard % transaction.Partitions
	leader, err := c.transactionLog.Leader(ctx, partition, false)
	if err == nil && leader != c.core.Self().Broker {
		err = &meta.NotLeader{Leader: leader, Address: c.broker.Registry().Address(leader)}
	}
	if err == nil {
		r.Cut, err = c.transactions.Cut(ctx, partition, call.Snapshot)
	}
	if failure, ok := errors.AsType[*broker.Failure](err); ok {
		err = failure.Err // No cut is fixed after the log has failed, so the outcome is known.
	}
	return r, err
}

// CallPeer runs the call of another broker. A nil call is one that could not be decoded.
func (s Transactions) CallPeer(ctx context.Context, by api.Caller, id meta.ShardID, call TransactionCall) (r TransactionReply, err error) {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return r, err
	}
	if call == nil || id.Stream.Validate() != nil {
		return r, meta.Invalidf("the request needs a shard and a valid call")
	}
	defer s.core.Complete(ctx, &err)
	return call.run(ctx, s.state, id)
}

// callPeer runs a call where it belongs, and outlasts a change of leader.
func (c *state) callPeer(ctx context.Context, id meta.ShardID, call TransactionCall) (r TransactionReply, _ error) {
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	policy := api.RetryPolicy{Effect: api.Idempotent, Patience: api.ShardCallTimeout, Retries: c.core.Retries.Transaction}
	if _, cuts := call.(CutCall); cuts {
		policy.Effect = api.NotIdempotent // Another coordinator would fix a later cut, although shards may have used the first.
	}
	err := c.core.Retry(ctx, policy, func() (err error) {
		r, err = call.run(ctx, c, id)
		r, err = api.OrForward(c.core, c.core.BrokerCaller(), r, err, func(to Forwarder) (TransactionReply, error) {
			return to.CallTransactionPeer(ctx, id, call)
		})
		return err
	})
	return r, err
}

// transactionHost implements [transaction.Host].
type transactionHost struct{ *state }

func (h transactionHost) End(ctx context.Context, id meta.ShardID, end Marker, after transaction.Cut) error {
	return h.callUnlessGone(ctx, id, EndCall{end, after})
}

func (h transactionHost) Archive(ctx context.Context, id meta.ShardID) error {
	return h.callUnlessGone(ctx, id, ArchiveCall{})
}

func (h transactionHost) ArchiveLog(ctx context.Context, shard uint32) error {
	_, err := h.callPeer(ctx, h.transactionLog.Shard(shard), ArchiveCall{})
	return err
}

// callUnlessGone believes only the catalog that a shard is gone, because a missing object gives the same error.
func (h transactionHost) callUnlessGone(ctx context.Context, id meta.ShardID, call TransactionCall) error {
	_, err := h.callPeer(ctx, id, call)
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, api.ShardCallTimeout)
	defer cancel()
	row, missing := h.catalog.Stream(ctx, id.Stream)
	if errors.Is(missing, meta.ErrNotFound) || missing == nil && (row.Incarnation != id.Incarnation || id.Shard >= row.Shards) {
		return nil
	}
	return meta.Errorf(meta.ErrUnavailable, "shard %s: %v", id, err)
}

// CutTransactions implements [broker.Observer].
func (o Service) CutTransactions(ctx context.Context, id meta.SnapshotID) (snapshot.Cuts, error) {
	if exists, err := o.transactionLog.Exists(ctx); !exists {
		return nil, err
	}
	cuts, err := api.InParallel(transaction.Partitions, func(i int) (TransactionReply, error) {
		return o.callPeer(ctx, o.transactionLog.Shard(uint32(i)), CutCall{id})
	})
	return func(namespace string) entry.Stamp { return cuts[transaction.PartitionOf(namespace)].Cut }, err
}

// AbortOpen aborts the transactions that are open in a shard, which is about to be abandoned.
func (c Service) AbortOpen(ctx context.Context, id meta.ShardID) error {
	_, err := c.callPeer(ctx, id, AbandonCall{})
	return err
}
