package adminapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/security/access"
	"github.com/varve-io/varve/tiering"
)

const (
	maxCapturedShards = 2000 // In one call between brokers.
	maxMissingShards  = 1000 // Listed for one snapshot.
)

// Snapshots holds the operations on snapshots of the cluster.
type Snapshots struct{ *state }

// Snapshot describes a snapshot.
type Snapshot struct {
	catalog.SnapshotRow
	// MissingShards names shards that the snapshot lacks. Only [Snapshots.Get] sets it.
	MissingShards []tiering.MissingShard
	// Failure says why it was never completed or, if it is kept, why it failed its verification.
	Failure string
}

// snapshotFailed is the state of a failed snapshot whose row is gone. It is never stored.
const snapshotFailed catalog.SnapshotState = "failed"

// Create takes a snapshot.
func (s Snapshots) Create(ctx context.Context, by api.Caller) (_ Snapshot, err error) {
	defer s.core.Complete(ctx, &err)
	if err := s.core.AuthorizeCluster(ctx, by); err != nil {
		return Snapshot{}, err
	}
	row, err := s.broker.Snapshots().Take(ctx, false)
	if err == nil {
		access.Note(ctx, "snapshot", row.ID.String())
	}
	return Snapshot{SnapshotRow: row}, err
}

// List returns all snapshots.
func (s Snapshots) List(ctx context.Context, by api.Caller) ([]Snapshot, error) {
	if err := s.core.AuthorizeMonitor(ctx, by); err != nil {
		return nil, err
	}
	return s.list(ctx)
}

func (s Snapshots) list(ctx context.Context) (out []Snapshot, _ error) {
	rows, _, err := s.catalog.Snapshots().Checked(ctx)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		out = append(out, Snapshot{SnapshotRow: row.SnapshotRow, Failure: row.Loss})
	}
	failed, err := s.catalog.Snapshots().Failed(ctx)
	for _, f := range failed {
		i, found := slices.BinarySearchFunc(out, f.ID, func(s Snapshot, id meta.SnapshotID) int { return s.ID.Compare(id) })
		if !found {
			out = slices.Insert(out, i, Snapshot{SnapshotRow: catalog.SnapshotRow{ID: f.ID, State: snapshotFailed, Scheduled: f.Scheduled, Created: f.Created}})
		}
		out[i].Failure = f.Why
	}
	return out, err
}

// Get returns one snapshot with the shards that it lacks.
func (s Snapshots) Get(ctx context.Context, by api.Caller, id string) (Snapshot, error) {
	row, err := s.find(ctx, by, access.Monitor, id)
	if err != nil || row.Missing == 0 {
		return row, err
	}
	missing, err := s.broker.Snapshots().Missing(ctx, row.ID)
	row.MissingShards = missing[:min(len(missing), maxMissingShards)]
	return row, err
}

// Delete deletes a snapshot, and fails until a restore can no longer find it in the bucket.
func (s Snapshots) Delete(ctx context.Context, by api.Caller, id string) error {
	row, err := s.find(ctx, by, access.Cluster, id)
	if err != nil {
		return err
	}
	if err := s.broker.Snapshots().Drop(ctx, row.SnapshotRow); err != nil {
		return err
	}
	if row.State != catalog.SnapshotKept && row.State != catalog.SnapshotLeaving {
		return nil
	}
	ctx, cancel := journal.WithSaveTimeout(ctx)
	defer cancel()
	if err := s.broker.Store().Snapshots().Hide(ctx, row.ID); err != nil { // The removal in the background repeats this.
		return api.Unrecorded("snapshot " + row.ID.String() + " is deleted")
	}
	return nil
}

// find authorizes the caller and resolves a snapshot's short or full id.
func (s Snapshots) find(ctx context.Context, by api.Caller, verb access.Verb, id string) (found Snapshot, err error) {
	if err := s.core.Authorize(ctx, by, access.Action{Verb: verb}); err != nil {
		return found, err
	}
	rows, err := s.list(ctx)
	if err != nil {
		return found, err
	}
	for _, row := range rows {
		if !row.ID.Is(id) {
			continue
		}
		if found.State != "" {
			return found, meta.Invalidf("two snapshots are called %s: use %s or %s", id, found.ID.Key(), row.ID.Key())
		}
		found = row
		access.Note(ctx, "snapshot", row.ID.String())
	}
	if found.State == "" {
		return found, meta.Errorf(meta.ErrNotFound, "there is no snapshot %.80q: `varve snapshot list` shows the snapshots", id)
	}
	if found.State == snapshotFailed {
		return found, meta.Errorf(meta.ErrNotFound, "snapshot %s failed: %s", found.ID, found.Failure)
	}
	return found, nil
}

// UndeleteRequest copies a stream out of a snapshot.
type UndeleteRequest struct {
	Snapshot  string
	Stream    string // The stream's name in the snapshot.
	As        string // The name of the copy; empty for the same name.
	Replace   bool   // Delete the stream that has that name now.
	RequestID string // Required, and the same in all calls for one copy.
}

// Undeleted is the progress of a copy.
type Undeleted = snapshot.Undeleted

// Undelete starts or continues a copy. The caller repeats the request until the copy is done.
func (s Snapshots) Undelete(ctx context.Context, by api.Caller, r UndeleteRequest) (out Undeleted, err error) {
	defer s.core.Complete(ctx, &err)
	row, err := s.find(ctx, by, access.Cluster, r.Snapshot)
	if err != nil {
		return out, err
	}
	u := snapshot.Undelete{Snapshot: row.ID, Replace: r.Replace, Request: r.RequestID}
	if u.Stream, err = meta.ParseStreamName(r.Stream); err != nil {
		return out, err
	}
	if u.As, err = meta.ParseStreamName(cmp.Or(r.As, r.Stream)); err != nil {
		return out, err
	}
	access.Changes(ctx, u.As.String())
	access.Note(ctx, "source", u.Stream.String())
	access.Note(ctx, "replace", u.Replace)
	if r.RequestID == "" || len(r.RequestID) > api.MaxRequestID {
		return out, meta.Invalidf("an undelete needs a request id of 1 to %d bytes, the same in all of its calls", api.MaxRequestID)
	}
	out, err = s.broker.Snapshots().Undelete(ctx, u)
	if err != nil || !out.Done {
		return out, err
	}
	s.core.AnnounceSuccessor(ctx, u.As)
	s.broker.Journal().Save(ctx) // If that fails, the copy's manifests still describe it.
	if u.Replace && s.broker.SecureDeleted(ctx, u.As) != nil {
		return out, api.Unrecorded("stream " + u.As.String() + " is replaced")
	}
	return out, nil
}

// ShardName names one incarnation of a shard.
type ShardName struct {
	Stream      string
	Incarnation meta.Incarnation
	Shard       uint32
}

func (s ShardName) id() (meta.ShardID, error) {
	n, err := meta.ParseAnyStreamName(s.Stream)
	if err == nil && s.Shard >= meta.ShardLimit {
		err = meta.Invalidf("shard %d is too large: the maximum is %d", s.Shard, meta.ShardLimit-1)
	}
	return meta.ShardID{Stream: n, Incarnation: s.Incarnation, Shard: s.Shard}, err
}

// Captured is the archived state of one shard, or the error that prevented archiving it.
type Captured = snapshot.Captured

// Capture archives shards that this broker leads, for the broker that is taking a snapshot. It
// returns one result for each shard, in order.
func (s Snapshots) Capture(ctx context.Context, by api.Caller, shards []ShardName) ([]Captured, error) {
	if err := s.core.RequireBroker(ctx, by); err != nil {
		return nil, err
	}
	if len(shards) > maxCapturedShards {
		return nil, meta.Invalidf("the request names %d shards: the maximum is %d", len(shards), maxCapturedShards)
	}
	ids := make([]meta.ShardID, len(shards))
	for i, shard := range shards {
		var err error
		if ids[i], err = shard.id(); err != nil {
			return nil, err
		}
	}
	return s.broker.Snapshots().Capture(ctx, ids), nil
}
