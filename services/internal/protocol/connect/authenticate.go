package connect

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/link"
	"github.com/varve-io/varve/services/internal/security/access"
)

// maxOpenBody bounds the body of a request that needs no credential, so that such requests cannot
// use up the memory for arriving requests.
const maxOpenBody = 1 << 10

// refusalGrace is how long a client may take to accept a refusal, or the error that ends its call
// after a revocation. Then the call is cut, because a stalled client would keep it open.
const refusalGrace = time.Second

// authenticate refuses a request without a valid credential before its body is read, and ends the
// request when the credential ends. Every path needs a credential unless [Server.open] says
// otherwise, so a new route is protected by default.
func (s *Server) authenticate(next http.Handler) http.Handler {
	if s.api.Authority() == nil {
		return next
	}
	cluster := s.api.ClusterName()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := principalIn(r.Header)
		if s.open(r, p, cluster) {
			r.Header.Del(link.VersionHeader) // It asks for the addresses of the brokers.
			limited := *r
			limited.Body = http.MaxBytesReader(w, r.Body, maxOpenBody)
			next.ServeHTTP(w, &limited)
			return
		}
		from := access.OriginOf(r.RemoteAddr, r.Header)
		from.Forwarded = r.Header.Get(forwardedHeader) != ""
		ctx, release, err := s.api.Admit(r.Context(), p, from)
		if err != nil {
			refuseCaller(w, r, err)
			return
		}
		defer release()
		c := &call{control: http.NewResponseController(w)}
		defer c.end()
		defer context.AfterFunc(ctx, func() {
			if access.Revoked(ctx) != nil {
				time.AfterFunc(refusalGrace, func() { c.endReads(); c.endWrites() }) // They do nothing once the call is over.
			}
		})()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// open reports whether a request is served without looking at its credential.
func (s *Server) open(r *http.Request, p access.Principal, cluster string) bool {
	// The router refuses a request for another cluster in a way that makes the client look for its
	// own. A refusal of the token would make it give up.
	if want := r.Header.Get(link.ClusterHeader); want != "" && want != cluster {
		return true
	}
	if r.Header.Get(link.RelayHeader) != "" {
		return false
	}
	switch r.URL.Path {
	case "/healthz", "/readyz", "/" + grpchealth.HealthV1ServiceName + "/Check":
		return true
	case link.BrokersPath: // Clients probe an address before they send their token there.
		return p.Token() == ""
	}
	return false
}

// Require returns a handler that serves only callers who have a right on the whole cluster. It is
// for routes that call no operation of package api. With a nil authority it returns next.
func Require(authority *access.Authority, verb access.Verb, next http.Handler) http.Handler {
	if authority == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := authority.Authorize(r.Context(), principalIn(r.Header), access.Action{Verb: verb}); err != nil {
			access.Audit(r.Context(), r.Pattern, err)
			refuseCaller(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// RequireAudited is [Require] for a port on which nothing else admits callers. It writes an audit line.
func RequireAudited(authority *access.Authority, verb access.Verb, next http.Handler) http.Handler {
	guarded := Require(authority, verb, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, release, err := authority.Admit(r.Context(), principalIn(r.Header), access.OriginOf(r.RemoteAddr, r.Header))
		if err != nil {
			refuseCaller(w, r, err)
			return
		}
		defer release()
		defer access.AuditRest(ctx, r.Pattern, nil)
		guarded.ServeHTTP(w, r.WithContext(ctx))
	})
}

// refuseCaller answers with an error of the authority, in the protocol of the request.
func refuseCaller(w http.ResponseWriter, r *http.Request, err error) {
	if r.ProtoMajor == 1 && r.ContentLength != 0 { // The server discards the body, and must not wait long for it.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(refusalGrace))
	}
	if errors.Is(err, meta.ErrUnauthenticated) {
		w.Header().Set("WWW-Authenticate", `Bearer realm="varve"`)
	}
	switch d, code := detail(err); {
	case r.Method == http.MethodPost && strings.HasPrefix(r.Header.Get("Content-Type"), "application/"):
		_ = connect.NewErrorWriter(codecs()...).Write(w, r, wire(err)) // It fails only if the client has gone.
	case code == connect.CodeUnavailable:
		undelivered(w, status(code), "%s", d.GetMessage())
	default:
		http.Error(w, d.GetMessage(), status(code))
	}
}
