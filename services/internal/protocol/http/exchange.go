package http

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/recordapi"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/base/limit/budget"
	"github.com/varve-io/varve/services/internal/security/access"
)

// operation is a kind of request.
type operation uint8

const (
	opOther operation = iota
	opCreate
	opAppend
	opDelete
	opDescribe
	opRead
	opLongPoll
	opSSE
	numOperations
)

func (op operation) String() string {
	return [numOperations]string{"other", "create", "append", "delete", "describe", "read", "long-poll", "sse"}[op]
}

// auditName returns the name in the audit log, which has only administrative operations.
func (op operation) auditName() string {
	switch op {
	case opCreate:
		return "PUT " + prefix
	case opDelete:
		return "DELETE " + prefix
	}
	return prefix
}

// exchange is one request and its response.
type exchange struct {
	server *Server
	w      http.ResponseWriter
	r      *http.Request
	name   string // Of the stream, as the client wrote it.
	query  query

	ctx     context.Context
	caller  api.Caller
	release func() // Of the admission; nil before it.
	charges api.Call
	memory  budget.Share
	upload  bodyDeadline

	// incarnation is that of the offset in the request; nil if the request has none.
	incarnation *meta.Incarnation
	// streaming says that an SSE response has begun.
	streaming bool
}

// parse finds the operation and reads the query.
func (x *exchange) parse() (op operation, err error) {
	if x.query, err = parseQuery(x.r.URL.RawQuery); err != nil {
		return opOther, err
	}
	if x.name == "__ds" || strings.HasPrefix(x.name, "__ds/") {
		return opOther, refuse(http.StatusNotImplemented, "subscriptions are not supported: follow a stream with live=sse, or use a consumer group")
	}
	switch first(x.r.Header, "Sec-Fetch-Dest") {
	case "script", "style", "worker", "sharedworker", "serviceworker", "audioworklet", "paintworklet", "xslt":
		// The console trusts the code of its own origin, which the streams share.
		return opOther, refuse(http.StatusForbidden, "a browser may not run a stream as a script or a style sheet: read it with fetch or EventSource")
	}
	switch x.r.Method {
	case http.MethodPut:
		return opCreate, nil
	case http.MethodPost:
		return opAppend, nil
	case http.MethodDelete:
		return opDelete, nil
	case http.MethodHead:
		return opDescribe, nil
	case http.MethodGet:
		return x.query.read, nil
	}
	x.w.Header().Set("Allow", "GET, HEAD, POST, PUT, DELETE")
	return opOther, refuse(http.StatusMethodNotAllowed, "method not allowed: use PUT to create, POST to append, GET to read, HEAD to describe or DELETE to delete")
}

// admit checks the request's credential, and prepares the context for its operations.
func (x *exchange) admit() error {
	if scheme, token, _ := strings.Cut(first(x.r.Header, "Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		x.caller.Principal = access.Bearer(strings.TrimSpace(token))
	}
	inURL := x.caller.Principal.Token() == "" && x.query.token != ""
	if inURL {
		x.caller.Principal = access.Bearer(x.query.token)
	}
	ctx, release, err := x.server.api.Admit(x.ctx, x.caller.Principal, access.OriginOf(x.r.RemoteAddr, x.r.Header))
	if err != nil {
		return err
	}
	x.charges.Connection = x.r.RemoteAddr
	x.caller.Call = &x.charges
	x.ctx = ctx
	x.release = release
	if inURL && x.server.api.Authority() != nil && !access.IsReadOnlyJWT(ctx) {
		return meta.Errorf(meta.ErrUnauthenticated, "a token in the URL must be a JWT with only read scopes: obtain one with \"varve token jwt\", or use the Authorization header")
	}
	if x.server.api.Draining().Err() != nil {
		return api.ErrStopping
	}
	return nil
}

func (x *exchange) run(op operation) error {
	switch op {
	case opCreate:
		return x.create()
	case opAppend:
		return x.append()
	case opDelete:
		return x.delete()
	case opDescribe:
		return x.describe()
	case opSSE:
		return x.follow()
	}
	return x.read(op == opLongPoll)
}

func (x *exchange) end() {
	x.server.opts.Memory.Release(&x.memory)
	x.charges.End()
	if x.release != nil {
		x.release()
	}
}

// lookup returns the request's stream, from the broker's cache unless r.Fresh is set. Requests share it.
func (x *exchange) lookup(r streamapi.LookupRequest) (st *api.Stream, err error) {
	r.Stream = api.StreamRef{Name: x.name, Incarnation: x.incarnation}
	err = x.server.retry(x.ctx, requestPatience, api.Idempotent, func() (err error) {
		st, err = x.server.api.Streams.Lookup(x.ctx, x.caller, r)
		return err
	})
	return st, err
}

// withStream calls f with the request's stream. The cached stream may have been replaced through
// another broker, so f is called again with the catalog's if its error may be due to that.
func (x *exchange) withStream(r streamapi.LookupRequest, f func(*api.Stream) error) error {
	for {
		st, err := x.lookup(r)
		if err != nil {
			return err
		}
		if err = f(st); err == nil || r.Fresh || !mayBeStale(err) {
			return err
		}
		r.Fresh = true
	}
}

func mayBeStale(err error) bool {
	if _, ok := errors.AsType[*refusal](err); ok {
		return true
	}
	f := api.Classify(err)
	return f.Class == api.ClassDeleted && !f.MayHaveApplied
}

func isMissing(err error) bool {
	if err == nil {
		return false
	}
	class := api.Classify(err).Class
	return class == api.ClassNotFound || class == api.ClassDeleted
}

// shard returns the shard that the request means, in a stream of the given number of shards.
func (x *exchange) shard(shards uint32) (uint32, error) {
	if x.query.shard != nil {
		return *x.query.shard, nil
	}
	if shards > 1 {
		return 0, invalid("stream %s has %d shards: add shard=N to the URL, with N from 0 to %d", x.name, shards, shards-1)
	}
	return 0, nil
}

// ends returns the confirmed ends of the shard that the request means.
func (x *exchange) ends(by api.Caller, st *api.Stream) (ends recordapi.ShardEnds, err error) {
	shard, err := x.shard(st.Shards)
	if err != nil {
		return ends, err
	}
	ref := api.ShardRef{Stream: api.StreamRef{Name: x.name, Incarnation: new(st.Incarnation)}, Shard: shard}
	err = x.server.retry(x.ctx, requestPatience, api.ReadOnly, func() (err error) {
		ends, err = x.server.api.Records.CheckTail(x.ctx, by, ref)
		return err
	})
	return ends, err
}

// endsForWriter is [exchange.ends] for a caller who may append or manage, but perhaps not read.
// The protocol tells a writer where the stream ends.
func (x *exchange) endsForWriter(st *api.Stream) (recordapi.ShardEnds, error) {
	return x.ends(api.Caller{Principal: x.server.api.Authority().Broker(), Call: &x.charges}, st)
}

// setEnd says where a stream or a response ends, and whether the stream is closed there.
func (x *exchange) setEnd(next position, closed bool) {
	h := x.w.Header()
	h[headerNextOffset] = []string{next.String()}
	if closed {
		h.Set(headerClosed, "true")
	}
}
