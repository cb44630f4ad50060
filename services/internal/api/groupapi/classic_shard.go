package groupapi

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/broker"
)

// StoredPosition is a group's position in a shard, as it was committed.
type StoredPosition struct {
	Offset      *meta.Offset // It may be beyond the tail. Nil means no position.
	Metadata    string
	LeaderEpoch uint32
	Pending     bool // An open transaction has another position for the group.
}

// GroupShardCall reads a group's position in a shard or, if it has a ticket, replaces it.
type GroupShardCall struct {
	Shard    meta.ShardID
	Group    string
	Ticket   Ticket
	Position StoredPosition
	Begin    *transactionapi.Marker // Unless it is nil, the change belongs to this transaction.
}

// CallShard runs a coordinator's call on the shard's leader. Only brokers may make it, because a
// ticket is not checked again.
func (s Classic) CallShard(ctx context.Context, by api.Caller, c GroupShardCall) (_ StoredPosition, err error) {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return StoredPosition{}, err
	}
	if err := cmp.Or(c.Shard.Stream.Validate(), meta.ValidateGroup(c.Group)); err != nil {
		return StoredPosition{}, err
	}
	defer s.core.Complete(ctx, &err)
	return s.callLocal(ctx, c)
}

func (s Classic) callLocal(ctx context.Context, c GroupShardCall) (out StoredPosition, err error) {
	var stored broker.Positions
	if t := c.Ticket; t.Sequence == 0 {
		stored, err = s.broker.Positions(ctx, c.Shard, c.Group)
	} else {
		commit := broker.Commit{Group: c.Group, Stamp: t.Stamp, Sequence: t.Sequence, Since: t.Since, Forget: true, Begin: c.Begin}
		if p := c.Position; p.Offset != nil {
			commit.Forget, commit.Offset, commit.Metadata, commit.LeaderEpoch = false, *p.Offset, p.Metadata, p.LeaderEpoch
			err = s.queues.ExtendQueue(ctx, c.Shard, c.Group)
		}
		if err == nil {
			stored, err = s.broker.Commit(ctx, c.Shard, commit)
		}
	}
	if len(stored.Groups) > 0 {
		g := &stored.Groups[0]
		out = StoredPosition{Offset: new(g.Committed()), Metadata: g.ClientMetadata(), LeaderEpoch: g.LeaderEpoch}
	}
	out.Pending = stored.Transactions.Pending(c.Group)
	return out, api.NameDeleted(c.Shard.Stream, c.Shard.Incarnation, err)
}

// callLeader runs a call that is authorized on the shard's leader, and outlasts a change of that
// leader. A repeated change is safe, because it has the same ticket.
func (s Classic) callLeader(ctx context.Context, c GroupShardCall) (StoredPosition, error) {
	ctx, cancel := context.WithTimeout(ctx, api.ShardCallTimeout)
	defer cancel()
	policy := api.RetryPolicy{Effect: api.Idempotent, Patience: api.ShardCallTimeout, Retries: s.core.Retries.Group}
	if c.Ticket.Sequence == 0 {
		policy.Effect = api.ReadOnly
	}
	if c.Begin != nil {
		policy.Patience = 0 // The shard may refuse the marker for its age, and only the client's retry gets a new one.
	}
	var out StoredPosition
	err := s.core.Retry(ctx, policy, func() (err error) {
		out, err = s.callLocal(ctx, c)
		out, err = api.OrForward(s.core, s.core.BrokerCaller(), out, err, func(to Forwarder) (StoredPosition, error) {
			return to.CallGroupShard(ctx, c)
		})
		return err
	})
	if err == nil {
		return out, nil
	}
	if api.Classify(err).Class == api.ClassDeleted || errors.Is(err, meta.ErrNotFound) {
		s.broker.Streams().Forget(c.Shard.Stream)
	}
	return StoredPosition{}, err
}
