package api

import (
	"context"

	"github.com/varve-io/varve/services/internal/security/access"
)

// Admit checks the credential of a request or a connection. A protocol calls it before it reads
// the request, runs the operations with the returned context, and calls release at the end.
//
// The context is canceled when the credential is revoked or expires, which ends every wait and
// session. The protocol must then also stop reading from and writing to a client that has stalled.
func (s Server) Admit(ctx context.Context, p access.Principal, from access.Origin) (_ context.Context, release func(), _ error) {
	return s.core.Authority.Admit(ctx, p, from)
}

// AdmitSession returns a retryable error while the broker has no memory for another long-lived request.
func (s Server) AdmitSession(ctx context.Context) error {
	_, err := s.core.Broker.AdmitSession(ctx)
	return err
}

// Authority returns the service's [Options.Authority], which is nil if it does not use tokens.
func (s Server) Authority() *access.Authority { return s.core.Authority }

// Conclude writes the audit line of an operation that ran with a context from [Server.Admit],
// and returns the error for the client. If the operation was interrupted because its credential
// ended, that is the error.
func Conclude(ctx context.Context, operation string, err error) error {
	if err != nil {
		if revoked := access.Revoked(ctx); revoked != nil && Classify(err).MayHaveApplied {
			err = OutcomeUnknown(revoked)
		} else if revoked != nil {
			err = revoked
		}
	}
	access.Audit(ctx, operation, err)
	return err
}

// BrokerCaller returns the caller of the work that this broker does for itself, which no quota counts.
func (c *Core) BrokerCaller() Caller { return Caller{Principal: c.Authority.Broker()} }

// RequireBroker authorizes an operation that no client's token allows.
func (c *Core) RequireBroker(ctx context.Context, by Caller) error {
	return c.Authorize(ctx, by, access.Action{Verb: access.Peer})
}
