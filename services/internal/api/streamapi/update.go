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

// maxUpdates bounds the attempts to change settings. Each one that fails has lost to a request that
// succeeded.
const maxUpdates = 32

// UpdateStreamRequest changes the settings of a stream.
type UpdateStreamRequest struct {
	Stream   api.StreamRef
	Settings *api.StreamSettings
	Revision *uint64 // If set, the update fails unless this is the current revision.
	Unsaved  *bool   // Unless it is nil, it is set if the change has not reached the bucket.
	Confirm  bool    // Apply the settings even if they delete records now.
}

// Update is [Streams.Reconfigure] for a change of single settings.
func (s Streams) Update(ctx context.Context, by api.Caller, r UpdateStreamRequest) (api.Stream, error) {
	return s.Reconfigure(ctx, by, ReconfigureRequest{Stream: r.Stream, Change: r.Settings.Apply, Revision: r.Revision, Unsaved: r.Unsaved, Confirm: r.Confirm})
}

// ReconfigureRequest replaces the configuration of a stream.
type ReconfigureRequest struct {
	Stream api.StreamRef
	// Change computes the new configuration from the current one. It is called again if
	// another request changes the stream in the meantime. Its error is returned as it is.
	Change   func(api.StreamConfig) (api.StreamConfig, error)
	Revision *uint64 // If set, the request fails unless this is the current revision.
	DryRun   bool    // Check the new configuration, and neither store nor return it.
	Unsaved  *bool   // Unless it is nil, it is set if the change has not reached the bucket.
	Confirm  bool    // Apply the configuration even if it deletes records now.
}

// Reconfigure replaces the configuration of a stream. Concurrent calls lose none of each other's changes.
func (s Streams) Reconfigure(ctx context.Context, by api.Caller, r ReconfigureRequest) (_ api.Stream, err error) {
	defer s.core.Complete(ctx, &err)
	n, want, err := s.core.AuthorizeStream(ctx, by, access.Manage, r.Stream)
	if err != nil {
		return api.Stream{}, err
	}
	row, err := repeatOnConflict(r.Revision, func() (catalog.StreamRow, error) {
		row, err := s.core.CurrentRow(ctx, n)
		if err != nil {
			return row, api.NameDeleted(n, want, s.catalog.Streams().ExplainAbsent(ctx, n, want, err))
		}
		want = cmp.Or(want, row.Incarnation) // A repetition must not change a new stream of the name.
		if want != row.Incarnation {
			return row, &api.StreamDeleted{Stream: n, Asked: want, Current: row.Incarnation}
		}
		row, err = s.storeConfig(ctx, by, row, r)
		return row, api.NameDeleted(n, want, err)
	})
	if err != nil || r.DryRun {
		return api.Stream{}, err
	}
	s.core.Save(ctx, &err, r.Unsaved)
	current, err := s.broker.Streams().Load(ctx, n) // This also tells the shards of this broker.
	if err != nil {
		s.broker.Streams().Forget(n)
		return api.Stream{}, api.OutcomeUnknown(api.NameDeleted(n, want, err))
	}
	s.broker.ApplyRetention(ctx, current)
	return s.broker.Streams().Effective(row, current.Namespace), nil
}

// storeConfig changes and writes the row of a stream, unless another request has changed it.
func (s Streams) storeConfig(ctx context.Context, by api.Caller, row catalog.StreamRow, r ReconfigureRequest) (catalog.StreamRow, error) {
	if r.Revision != nil && meta.Revision(*r.Revision) != row.Revision {
		return row, meta.Errorf(meta.ErrConflict, "stream %s is at revision %d, not %d: read it again", row.Name, row.Revision, *r.Revision)
	}
	config, err := r.Change(row.Config)
	if err != nil {
		return row, err
	}
	if r.DryRun {
		access.Note(ctx, "dry_run", true)
	}
	if err := config.Validate(); err != nil {
		return row, err
	}
	if !r.Confirm {
		if err := s.refuseLossyConfig(ctx, row, config); err != nil {
			return row, err
		}
	}
	if config.Table && !row.Config.Table {
		if err := s.checkTable(ctx, by, row); err != nil {
			return row, err
		}
	}
	if r.DryRun {
		return row, nil
	}
	access.NoteSettings(ctx, row.Config, config)
	return s.catalog.Streams().Update(ctx, row.Name, config, row.Revision)
}

// effectiveOf returns the settings that would apply to a stream with another configuration of its own.
func (s *state) effectiveOf(row catalog.StreamRow, config api.StreamConfig, ns catalog.NamespaceConfig) api.StreamConfig {
	row.Config = config
	return s.broker.Streams().Effective(row, ns).Effective
}

// repeatOnConflict runs an update again if another request came between its read and its write,
// unless the caller has named the revision that it wants to change, or the write may have been applied.
func repeatOnConflict[T any](revision *uint64, update func() (T, error)) (row T, err error) {
	for range maxUpdates {
		row, err = update()
		if revision != nil || !errors.Is(err, meta.ErrConflict) || api.IsOutcomeUnknown(err) {
			break
		}
	}
	return row, err
}
