package api

import (
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/limit/quota"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Call is one request of a client, as quotas count it.
type Call = quota.Call

// Caller says who runs an operation, and how the operation is charged and routed. A protocol makes one for each
// request. Its methods return changed copies, for the steps of an operation that need other rules.
type Caller struct {
	Principal access.Principal
	// Call holds the charges of the request. The protocol sets its Connection, and calls its End when the request
	// is over. Without it, the operation counts neither as a request nor as a connection.
	Call *Call
	// NoForwarding makes an operation fail with [ClassNotLeader] instead of being forwarded. A request that another
	// broker has forwarded has it: the two brokers disagree about the leader, and a second hop could loop.
	NoForwarding bool

	unthrottled bool
	lookup      bool
}

// WithoutForwarding sets NoForwarding.
func (by Caller) WithoutForwarding() Caller {
	by.NoForwarding = true
	return by
}

// WithForwarding is for a step of a forwarded operation that has a leader of its own. Such a step never calls
// the operation again, so no loop can form.
func (by Caller) WithForwarding() Caller {
	by.NoForwarding = false
	return by
}

// Uncharged is [Caller.WithForwarding] for a step that is not charged. The request was charged once, and
// must not be refunded because that step runs on another broker.
func (by Caller) Uncharged() Caller {
	by.Call = nil
	return by.WithForwarding()
}

// Unthrottled is for an operation that counts neither as a request nor as a connection. Its bytes still count.
func (by Caller) Unthrottled() Caller {
	by.unthrottled = true
	return by
}

// AsLookup is for an operation that, like one that describes, is a lookup to [quota.Call.Admit] and renews no TTL.
func (by Caller) AsLookup() Caller {
	by.lookup = true
	return by
}

// WithCall runs f with the caller's call, or with a temporary one.
func (by Caller) WithCall(f func(*Call) error) error {
	call := by.Call
	if call == nil {
		call = new(Call)
		defer call.End()
	}
	return f(call)
}

// refund returns the charges of a request that another broker will serve.
func (by Caller) refund() {
	if by.Call != nil {
		by.Call.Refund()
	}
}

// Settle makes the charges for opening a session final, unless err sends the client to the leader.
func (by Caller) Settle(err error) {
	if by.Call == nil {
		return
	}
	if _, redirected := errors.AsType[*meta.NotLeader](err); redirected {
		by.Call.Refund()
	}
	by.Call.Settle()
}
