package api

import (
	"cmp"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Hop says where a request is forwarded to, and on whose behalf.
type Hop struct {
	Broker    meta.BrokerID
	Address   string // The address that the broker advertises.
	Cluster   string // The receiver refuses the request unless it belongs to this cluster.
	Principal access.Principal
}

// ErrNotDelivered says that a forwarded request did not reach the leader.
var ErrNotDelivered = errors.New("the request was not delivered to the leader")

// HopTo addresses a call to another broker. The address is empty if that broker is not registered.
func (c *Core) HopTo(by Caller, to meta.BrokerID) Hop {
	return Hop{Broker: to, Address: c.Broker.Registry().Address(to), Cluster: c.cluster(), Principal: by.Principal}
}

// OrForward returns the local result and error of an operation, unless the error says that
// another broker leads the shard. Then it returns what call gets from that broker.
//
// The leader receives the caller's reference to the stream, not the resolved one, so that it
// decides itself which incarnation a name means.
func OrForward[Forwarder, T any](c *Core, by Caller, local T, err error, call func(Forwarder) (T, error)) (T, error) {
	leader, elsewhere := errors.AsType[*meta.NotLeader](err)
	if !elsewhere {
		return local, err
	}
	by.refund()
	if leader.Address == "" || Classify(err).MayHaveApplied || by.NoForwarding {
		return local, err
	}
	hop := c.HopTo(by, leader.Leader)
	hop.Address = cmp.Or(hop.Address, leader.Address)
	remote, remoteErr := CallBroker(c, hop, call)
	if errors.Is(remoteErr, ErrNotDelivered) {
		return local, err // The leader is probably restarting, and the client can safely retry.
	}
	return remote, remoteErr
}

// Self returns the identity of this broker.
func (c *Core) Self() meta.Member {
	self, _ := c.Broker.Identity()
	return self
}

// CallBroker makes a call on another broker. Forwarder is an interface that the package of the operation declares,
// and that the result of [Options.Forwarder] implements.
//
// The receiver authorizes the call again, and does not forward it further. An error wraps [ErrNotDelivered] if the
// receiver certainly did not get the call, and a [*Failure] otherwise.
func CallBroker[Forwarder, T any](c *Core, hop Hop, call func(Forwarder) (T, error)) (none T, _ error) {
	to, ok := c.Forwarder(hop).(Forwarder)
	if !ok || hop.Address == "" {
		return none, ErrNotDelivered
	}
	return call(to)
}
