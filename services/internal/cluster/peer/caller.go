package peer

import (
	"context"
	"net/http"

	"github.com/varve-io/varve/services/internal/security/certs"
)

// ownCallHeader marks a request that a broker makes for itself, as opposed to one that it
// forwards or relays for a client. It counts only on a connection with a broker's certificate.
const ownCallHeader = "Varve-Broker-Call"

// caller is the sender of a request.
type caller struct {
	certs.Caller
	source *certs.Source
	own    bool
}

type callerKey struct{}

// WithCaller returns a context for a request that says who sent it. A server with TLS must use it
// for every request; without it, [Admit] admits everyone.
func WithCaller(r *http.Request, source *certs.Source, from certs.Caller) context.Context {
	return context.WithValue(r.Context(), callerKey{}, caller{from, source, from.IsBroker() && r.Header.Get(ownCallHeader) != ""})
}

// Admit returns an error unless the sender of a request may act as the named broker, or as some
// broker if the name is empty.
func Admit(ctx context.Context, broker string) error {
	c, ok := ctx.Value(callerKey{}).(caller)
	switch {
	case !ok:
		return nil
	case c.IsBroker() && !c.own:
		return c.source.Admit(certs.Caller{TLS: true}, broker) // The broker speaks for a client.
	}
	return c.source.Admit(c.Caller, broker)
}

// ClaimsOwnCall reports whether a request says that a broker makes it for itself. That proves nothing.
func ClaimsOwnCall(r *http.Request) bool { return r.Header.Get(ownCallHeader) != "" }
