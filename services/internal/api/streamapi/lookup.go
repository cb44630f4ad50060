package streamapi

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file has the operations for protocols that must know a stream before they can decode a
// request or encode a response.

// LookupRequest finds the stream for another operation of the same request.
type LookupRequest struct {
	Stream api.StreamRef
	Verb   access.Verb // The right that the other operation needs.
	Fresh  bool        // Do not use the broker's cache.
	// Create, unless nil, allows a missing stream to be created, with one shard, if its namespace
	// creates streams on this kind of use. It returns the content type, or an error for the caller.
	// The stream counts as created over HTTP.
	Create func() (contentType string, _ error)
}

// Lookup returns a stream, which may have been deleted or changed a few seconds ago. The other
// operation should therefore name the incarnation. Lookup does not renew a TTL.
// Requests share the result, so the caller must not change it.
func (s Streams) Lookup(ctx context.Context, by api.Caller, r LookupRequest) (*api.Stream, error) {
	n, want, err := s.core.AuthorizeStream(ctx, by, r.Verb, r.Stream)
	if err != nil {
		return nil, err
	}
	if r.Fresh {
		s.broker.Streams().Forget(n)
	} else if st := s.broker.Streams().Shared(n, want); st != nil && !s.broker.Expiry().Due(&st.StreamRow) {
		return st, nil
	}
	// The catalog needs 64 KiB of stack, which the goroutine of the caller's connection would keep.
	st := new(api.Stream)
	var worker api.Workers
	worker.Go(func() (err error) {
		*st, err = s.resolveOrCreate(ctx, by, r, n, want)
		return err
	})
	if err := worker.Wait(); err != nil {
		return nil, err
	}
	return st, nil
}

// resolveOrCreate is the part of [Streams.Lookup] that may need the catalog.
func (s Streams) resolveOrCreate(ctx context.Context, by api.Caller, r LookupRequest, n meta.StreamName, want meta.Incarnation) (api.Stream, error) {
	t, missing := s.core.ResolveAs(ctx, by, access.Describe, n, want, r.Verb == access.Append)
	if r.Create == nil || want != 0 || !errors.Is(missing, meta.ErrNotFound) {
		return t.Stream, missing
	}
	ns, err := s.broker.Streams().Namespace(ctx, n.Namespace)
	if err != nil {
		return api.Stream{}, err
	}
	if allowed := r.Verb == access.Append && ns.CreateOnAppend || r.Verb == access.Read && ns.CreateOnRead; !allowed {
		return api.Stream{}, missing
	}
	create := catalog.CreateStream{Name: n, Shards: 1, Request: api.HTTPRequestPrefix + rand.Text()}
	if create.Config.ContentType, err = r.Create(); err != nil {
		return api.Stream{}, err
	}
	if _, err := s.core.CreateStream(ctx, create, r.Verb == access.Append); err != nil && !errors.Is(err, meta.ErrExists) {
		return api.Stream{}, err
	}
	return s.broker.Streams().Get(catalog.Recent(ctx), n, 0)
}
