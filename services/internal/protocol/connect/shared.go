package connect

import (
	"net/http"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/services/internal/base/limit/budget"
)

// This file has what another protocol on the same port shares with this one.

// Refuser answers a request of another protocol with an error. It reports false if the request is
// not one of that protocol.
type Refuser func(http.ResponseWriter, *http.Request, error) bool

// write answers a request with an error, in Connect's form unless f takes the request. f may be nil.
func (f Refuser) write(w http.ResponseWriter, r *http.Request, err error) {
	if f == nil || !f(w, r, err) {
		_ = connect.NewErrorWriter(codecs()...).Write(w, r, wire(err)) // It fails only if the client has gone.
	}
}

// Memory returns the pool of arriving requests, whose size is [Options.Arriving].
func (s *Server) Memory() *budget.Pool { return &s.arriving.n }
