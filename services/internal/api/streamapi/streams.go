package streamapi

import (
	"cmp"
	"context"
	"errors"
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

// DeleteStreamRequest deletes a stream.
type DeleteStreamRequest struct {
	Stream api.StreamRef
	// Purge also removes the stream from snapshots. It works on a stream that is already deleted.
	Purge bool
}

// Deleted is the result of deleting a stream.
type Deleted struct {
	Incarnation     meta.Incarnation
	Safe            bool     // The bucket records the deletion, so a restore cannot undo it.
	OldVersionsKept bool     // The bucket keeps old versions of the purged objects.
	Feeds           []string // Those that may hold copies of the purged records.
}

// Delete deletes a stream.
func (s Streams) Delete(ctx context.Context, by api.Caller, r DeleteStreamRequest) (_ Deleted, err error) {
	by = by.Unthrottled()
	defer s.core.Complete(ctx, &err)
	access.Note(ctx, "purge", r.Purge)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Manage, r.Stream)
	if err != nil {
		return Deleted{}, err
	}
	if !r.Purge {
		s.feeds.CopyBeforeDelete(ctx, n, want)
	}
	gone, safe, err := s.broker.Delete(ctx, n, want)
	deletedBefore := r.Purge && errors.Is(err, meta.ErrDeleted)
	if err != nil && !deletedBefore {
		if r.Purge && errors.Is(err, meta.ErrNotFound) { // A snapshot may keep the dead letters of a folded name.
			err = cmp.Or(s.broker.PurgeWhole(ctx, n), err)
			s.broker.Journal().Save(ctx)
		}
		return Deleted{}, api.NameDeleted(n, want, err)
	}
	out := Deleted{Incarnation: gone.Stream.Incarnation, Safe: safe}
	if !r.Purge {
		return out, nil
	}
	if err := s.broker.PurgeWhole(ctx, n); err != nil {
		return Deleted{}, err
	}
	if deletedBefore {
		tombstone, err := s.catalog.Tombstone(ctx, n)
		if err != nil {
			return Deleted{}, err
		}
		out = Deleted{Incarnation: cmp.Or(want, tombstone.Through), Safe: true}
	}
	out.Safe = out.Safe && s.broker.Journal().Save(ctx)
	out.OldVersionsKept = s.keepsOldVersions(ctx)
	if !gone.Stream.Config.IsFeed() {
		if out.Feeds, err = s.feeds.FeedsWithCopies(ctx, n); err != nil {
			return out, api.OutcomeUnknown(err)
		}
	}
	return out, nil
}

// versioningTimeout is how long a purge waits to learn whether the bucket keeps old versions.
const versioningTimeout = 3 * time.Second

// keepsOldVersions reports whether the bucket is known to keep deleted objects. A purge does
// not depend on the answer, so a failure is only logged.
func (s Streams) keepsOldVersions(ctx context.Context) bool {
	if s.versioned == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, versioningTimeout)
	defer cancel()
	keeps, err := s.versioned.KeepsOldVersions(ctx)
	if err != nil {
		s.core.Logger.Info("cannot tell whether the bucket keeps old versions of the purged objects; the check needs s3:GetBucketVersioning", "error", err)
	}
	return keeps
}
