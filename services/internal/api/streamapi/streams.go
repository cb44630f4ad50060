package streamapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// Streams holds the operations that create, describe, change and delete streams.
type Streams struct{ *state }

// CreateStreamRequest creates a stream.
type CreateStreamRequest struct {
	Name      string
	Shards    uint32 // Zero selects the namespace's default.
	Settings  *api.StreamSettings
	RequestID string // A repeated request with the same id succeeds again.
	Written   bool   // An append follows, so the caller also needs the right to append.
	NoTTL     bool   // The stream does not get the default TTL of its namespace.

	// See [catalog.StreamConfig] for the following fields.
	ContentType string
	TTL         time.Duration
	ExpiresAt   meta.Micros
}

// Create creates a stream.
func (s Streams) Create(ctx context.Context, by api.Caller, r CreateStreamRequest) (api.Stream, error) {
	n, _, err := s.core.AuthorizeStream(ctx, by, access.Manage, api.StreamRef{Name: r.Name})
	if err == nil && r.Written {
		err = s.core.AuthorizeName(ctx, by, access.Append, n)
	}
	if err != nil {
		return api.Stream{}, err
	}
	if err := api.ValidateRequestID(r.RequestID); err != nil {
		return api.Stream{}, err
	}
	if r.Shards > meta.ShardLimit {
		return api.Stream{}, meta.Invalidf("stream %s cannot have %d shards: use 1 to %d", n, r.Shards, meta.ShardLimit)
	}
	config, err := r.Settings.Apply(api.StreamConfig{})
	if err != nil {
		return api.Stream{}, err
	}
	config.ContentType, config.TTL, config.ExpiresAt = r.ContentType, r.TTL, r.ExpiresAt
	want := catalog.CreateStream{Name: n, Shards: r.Shards, Config: config, Request: r.RequestID, Journaled: !r.Written, NoTTL: r.NoTTL}
	row, err := s.core.CreateStream(ctx, want, r.Written)
	if err != nil {
		return api.Stream{}, err
	}
	if st := s.broker.Streams().Shared(n, row.Incarnation); st != nil { // The creation has cached it.
		return *st, nil
	}
	return s.core.Refresh(ctx, row)
}

// Get returns a stream as the catalog has it now.
func (s Streams) Get(ctx context.Context, by api.Caller, name string) (api.Stream, error) {
	return s.core.DescribeStream(ctx, by, name)
}

// ListStreamsRequest selects one page of a namespace's streams.
type ListStreamsRequest struct {
	Namespace string
	api.ListRequest
}

// List returns one page of the streams that the caller may describe, and the token of the next
// page, which is empty at the end.
func (s Streams) List(ctx context.Context, by api.Caller, r ListStreamsRequest) ([]api.Stream, string, error) {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, r.Namespace); err != nil {
		return nil, "", err
	}
	size, err := r.Validate()
	if err != nil {
		return nil, "", err
	}
	ns, err := s.catalog.Namespace(ctx, r.Namespace)
	if err != nil {
		return nil, "", err
	}
	var after meta.StreamName
	if r.PageToken != "" {
		after = meta.StreamName{Namespace: r.Namespace, Name: r.PageToken}
	}
	rows, more, err := s.core.VisibleStreams(ctx, by, r.Namespace+"/"+r.Prefix, after, size)
	if err != nil {
		return nil, "", err
	}
	next := ""
	if more {
		next = rows[len(rows)-1].Name.Name
	}
	out := make([]api.Stream, len(rows))
	for i, row := range rows {
		out[i] = s.broker.Streams().Effective(row, ns.Config)
	}
	return out, next, nil
}
