package api

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Peers makes this broker's calls to the API of other brokers.
type Peers interface {
	StatsPeers
	QuotaPeers
	UsagePeers
	BackgroundPeers
	// Forwarder returns the client for one forwarded request.
	Forwarder(Hop) Forwarder
	// BrokerHealth gets the health report of another broker.
	BrokerHealth(ctx context.Context, of Registration) (BrokerHealth, error)
	// FaultyReplicas gets the replicas of another broker that do not count toward a quorum.
	FaultyReplicas(ctx context.Context, of Registration) ([]WaitingShard, error)
}

// Hop says where a request is forwarded to, and on whose behalf.
type Hop struct {
	Broker    meta.BrokerID
	Address   string // The address that the broker advertises.
	Cluster   string // The receiver refuses the request unless it belongs to this cluster.
	Principal access.Principal
}

// Forwarder runs operations on a shard's leader, which authorizes them again and does not
// forward them further.
//
// An error wraps [ErrNotDelivered] if the leader certainly did not receive the request. It wraps
// a [*Failure] otherwise.
type Forwarder interface {
	ConsumerForwarder
	TransactionForwarder
	// Append is given an encoded batch and a shard, never plain records.
	Append(context.Context, AppendRequest) (AppendResult, error)
	Read(context.Context, ReadRequest) (*Page, error)
	CheckTail(context.Context, ShardRef) (ShardEnds, error)
	Trim(context.Context, TrimRequest) (ShardEnds, error)
	Fence(context.Context, FenceRequest) (FenceResult, error)
	CommitPositions(context.Context, CommitRequest) ([]Position, error)
	ListPositions(context.Context, PositionsRequest) ([]Position, error)
	RepairShard(context.Context, RepairRequest) (Repair, error)
}

// ErrNotDelivered says that a forwarded request did not reach the leader.
var ErrNotDelivered = errors.New("the request was not delivered to the leader")

// hopTo addresses a call to another broker. The address is empty if that broker is not registered.
func (c *core) hopTo(by Caller, to meta.BrokerID) Hop {
	return Hop{Broker: to, Address: c.broker.Registry().Address(to), Cluster: c.broker.ClusterName(), Principal: by.Principal}
}

// orForward returns the local result and error of an operation, unless the error says that
// another broker leads the shard. Then it returns what call gets from that broker.
//
// The leader receives the caller's reference to the stream, not the resolved one, so that it
// decides itself which incarnation a name means.
func orForward[T any](ctx context.Context, c *core, by Caller, local T, err error, call func(Forwarder) (T, error)) (T, error) {
	leader, elsewhere := errors.AsType[*meta.NotLeader](err)
	if !elsewhere {
		return local, err
	}
	by.refund()
	if leader.Address == "" || Classify(err).MayHaveApplied || by.NoForwarding {
		return local, err
	}
	hop := c.hopTo(by, leader.Leader)
	hop.Address = cmp.Or(hop.Address, leader.Address)
	remote, remoteErr := call(c.opts.Peers.Forwarder(hop))
	if errors.Is(remoteErr, ErrNotDelivered) {
		return local, err // The leader is probably restarting, and the client can safely retry.
	}
	return remote, remoteErr
}
