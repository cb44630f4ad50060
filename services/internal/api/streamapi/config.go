package streamapi

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file has the operations for protocols that compute a stream's whole [api.StreamConfig]
// instead of changing single settings.

// CreateConfiguredRequest creates a stream with a complete configuration.
type CreateConfiguredRequest struct {
	Name   string
	Shards uint32 // Zero selects the namespace's default.
	Config api.StreamConfig
	DryRun bool // Check the request, except against quotas, and create nothing.
}

// CreateConfigured creates a stream, and its namespace if that is missing and the caller may manage it.
// After a dry run, the stream that it returns has no incarnation.
func (s Streams) CreateConfigured(ctx context.Context, by api.Caller, r CreateConfiguredRequest) (api.Stream, error) {
	n, _, err := s.core.AuthorizeStream(ctx, by, access.Manage, api.StreamRef{Name: r.Name})
	if err != nil {
		return api.Stream{}, err
	}
	want := catalog.CreateStream{Name: n, Shards: r.Shards, Config: r.Config, Journaled: true}
	if r.DryRun {
		access.Note(ctx, "dry_run", true)
		return s.previewStream(ctx, by, want)
	}
	row, err := s.core.CreateStream(ctx, want, false)
	if errors.Is(err, meta.ErrNotFound) && s.mayManage(ctx, by, n.Namespace) {
		access.Note(ctx, "created_namespace", n.Namespace)
		_, err = s.catalog.Namespaces().Create(ctx, n.Namespace, catalog.NamespaceConfig{}, "")
		if err == nil || errors.Is(err, meta.ErrExists) {
			row, err = s.core.CreateStream(ctx, want, false)
		}
	}
	if err != nil {
		return api.Stream{}, err
	}
	return s.core.Refresh(ctx, row)
}

func (s Streams) mayManage(ctx context.Context, by api.Caller, namespace string) bool {
	allows, err := s.core.Authority.Rights(ctx, by.Principal)
	return err == nil && allows(access.Action{Verb: access.Manage, Namespace: namespace})
}

// previewStream returns the stream that a request would create.
func (s Streams) previewStream(ctx context.Context, by api.Caller, want catalog.CreateStream) (api.Stream, error) {
	if err := want.Validate(); err != nil {
		return api.Stream{}, err
	}
	if _, err := s.catalog.Stream(ctx, want.Name); err == nil {
		return api.Stream{}, meta.Errorf(meta.ErrExists, "stream %s exists already", want.Name)
	} else if !errors.Is(err, meta.ErrNotFound) {
		return api.Stream{}, err
	}
	ns, err := s.broker.Streams().Namespace(ctx, want.Name.Namespace)
	mayCreateNamespace := errors.Is(err, meta.ErrNotFound) && s.mayManage(ctx, by, want.Name.Namespace)
	if err != nil && !mayCreateNamespace {
		return api.Stream{}, err
	}
	row := catalog.StreamRow{Name: want.Name, Shards: cmp.Or(want.Shards, ns.Shards, 1), Config: want.Config}
	return s.broker.Streams().Effective(row, ns), nil
}

// Defaults returns the settings that a new stream in a namespace would inherit from it. The
// namespace need not exist if the server creates it with its first stream.
func (s Streams) Defaults(ctx context.Context, by api.Caller, namespace string) (catalog.NamespaceConfig, error) {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return catalog.NamespaceConfig{}, err
	}
	return s.broker.Streams().Namespace(ctx, namespace)
}
