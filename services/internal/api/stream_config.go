package api

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file has the operations for protocols that compute a stream's whole [StreamConfig]
// instead of changing single settings.

// CreateConfiguredRequest creates a stream with a complete configuration.
type CreateConfiguredRequest struct {
	Name   string
	Shards uint32 // Zero selects the namespace's default.
	Config StreamConfig
	DryRun bool // Check the request, except against quotas, and create nothing.
}

// CreateConfigured creates a stream, and its namespace if that is missing and the caller may manage it.
// After a dry run, the stream that it returns has no incarnation.
func (s Streams) CreateConfigured(ctx context.Context, by Caller, r CreateConfiguredRequest) (Stream, error) {
	n, _, err := s.authorizeStream(ctx, by, access.Manage, StreamRef{Name: r.Name})
	if err != nil {
		return Stream{}, err
	}
	want := catalog.CreateStream{Name: n, Shards: r.Shards, Config: r.Config, Journaled: true}
	if r.DryRun {
		access.Note(ctx, "dry_run", true)
		return s.previewStream(ctx, by, want)
	}
	row, err := s.createStream(ctx, want, false)
	if errors.Is(err, meta.ErrNotFound) && s.mayManage(ctx, by, n.Namespace) {
		access.Note(ctx, "created_namespace", n.Namespace)
		_, err = s.catalog.CreateNamespace(ctx, n.Namespace, catalog.NamespaceConfig{}, "")
		if err == nil || errors.Is(err, meta.ErrExists) {
			row, err = s.createStream(ctx, want, false)
		}
	}
	if err != nil {
		return Stream{}, err
	}
	return s.refresh(ctx, row)
}

func (s Streams) mayManage(ctx context.Context, by Caller, namespace string) bool {
	allows, err := s.opts.Authority.Rights(ctx, by.Principal)
	return err == nil && allows(access.Action{Verb: access.Manage, Namespace: namespace})
}

// previewStream returns the stream that a request would create.
func (s Streams) previewStream(ctx context.Context, by Caller, want catalog.CreateStream) (Stream, error) {
	if err := s.catalog.CheckCreate(ctx, want); err != nil {
		return Stream{}, err
	}
	if _, err := s.catalog.Stream(ctx, want.Name); err == nil {
		return Stream{}, meta.Errorf(meta.ErrExists, "stream %s exists already", want.Name)
	} else if !errors.Is(err, meta.ErrNotFound) {
		return Stream{}, err
	}
	ns, err := s.broker.Streams().Namespace(ctx, want.Name.Namespace)
	if err != nil && (!errors.Is(err, meta.ErrNotFound) || !s.mayManage(ctx, by, want.Name.Namespace)) {
		return Stream{}, err
	}
	row := catalog.StreamRow{Name: want.Name, Shards: cmp.Or(want.Shards, ns.Shards, 1), Config: want.Config}
	return s.broker.Streams().Effective(row, ns), nil
}

// Defaults returns the settings that a new stream in a namespace would inherit from it. The
// namespace need not exist if the server creates it with its first stream.
func (s Streams) Defaults(ctx context.Context, by Caller, namespace string) (catalog.NamespaceConfig, error) {
	if err := s.authorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return catalog.NamespaceConfig{}, err
	}
	return s.broker.Streams().Namespace(ctx, namespace)
}

// StreamDefaults returns the settings that apply where neither a stream nor its namespace has any.
func (s *Service) StreamDefaults() StreamConfig {
	return s.core.broker.Streams().Effective(catalog.StreamRow{}, catalog.NamespaceConfig{}).Effective
}

// MaxBatchLimit returns the highest batch limit that a stream can have with the finalized features.
func (s *Service) MaxBatchLimit(ctx context.Context) (int64, error) {
	err := s.core.catalog.Require(ctx, catalog.FeatureStreamOptions, "a large batch")
	if _, early := errors.AsType[*catalog.NotFinalized](err); early {
		return batch.MaxBatch, nil
	}
	return batch.MaxRaw, err
}

// ReplicationFactor returns the number of replicas that a new shard gets now.
func (s *Service) ReplicationFactor() int { return s.core.broker.ReplicationFactor() }
