package snapshot

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/tiering"
)

// Host is the broker as a [Service] sees it.
type Host interface {
	// Lead makes this broker the leader of a shard and returns its replica.
	Lead(ctx context.Context, id meta.ShardID) (Shard, error)
	// NewestManifest finds a shard's newest manifest in the bucket. It is nil if there is none.
	NewestManifest(ctx context.Context, row catalog.ShardRow) (*tiering.Manifest, error)
	// CreateStream creates a stream, and its namespace if the server allows that. It completes the
	// delete of a stream that the request replaces.
	CreateStream(ctx context.Context, req catalog.CreateStream) (catalog.StreamRow, error)
	// DeleteStream deletes one incarnation of a stream.
	DeleteStream(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation) error
	// RenewTTL counts as a use of a stream.
	RenewTTL(ctx context.Context, row catalog.StreamRow) error
	// FindBroker returns a broker's registration.
	FindBroker(id meta.BrokerID) (catalog.BrokerRow, bool)
	// CutTransactions returns when the commits up to the cuts have reached all of their shards. The cuts are
	// nil if the cluster has never had a transaction.
	CutTransactions(context.Context, meta.SnapshotID) (Cuts, error)
	// CleanSoon schedules a call of [Service.Clean] and a garbage collection.
	CleanSoon()
}

// Shard is the leader's replica of a shard.
type Shard interface {
	// Flush waits until the entries that are committed now are archived. It returns their last
	// LSN, even with an error.
	Flush(ctx context.Context) (committed meta.LSN, err error)
	// ConfirmedManifest returns the newest manifest that is known to be in the bucket, or nil.
	ConfirmedManifest(ctx context.Context) (*tiering.Manifest, error)
	// Cut returns the manifest that ends just before the first commit after the cut of a snapshot, or nil.
	Cut() (*tiering.Manifest, meta.SnapshotID)
	// Lineage returns the lineage of the shard's row.
	Lineage() meta.Lineage
}

// Options configure a [Service]. Only CaptureOn is optional.
type Options struct {
	Host    Host
	Group   *run.Group
	Catalog *catalog.Catalog
	Store   *tiering.Store
	Logger  *slog.Logger

	Broker meta.BrokerID
	Boot   meta.BootNonce
	// CaptureOn calls [Service.Capture] on another broker. It is nil if there are no others.
	CaptureOn func(ctx context.Context, broker catalog.BrokerRow, ids []meta.ShardID) ([]Captured, error)
}

// Service is one broker's part in the cluster's snapshots. It is safe for concurrent use.
type Service struct {
	opts        Options
	taking      atomic.Int32 // calls that are taking a snapshot, or are about to
	descriptors descriptorCache
	undeletes   undeleteTable
}

// New returns a service.
func New(opts Options) *Service { return &Service{opts: opts} }

// Take begins a snapshot and returns once the catalog has its row. The snapshot is written in
// the background, and the row's state shows the result. The error is a [meta.ErrConflict] if
// another snapshot is being taken.
func (s *Service) Take(ctx context.Context, scheduled bool) (catalog.SnapshotRow, error) {
	row, _, err := s.start(ctx, scheduled)
	return row, err
}

// TakeAndWait takes a snapshot that expires like a scheduled one, and returns its row when it is
// kept or has failed. If ctx ends first, the snapshot continues and the row's state is "taking".
func (s *Service) TakeAndWait(ctx context.Context) (catalog.SnapshotRow, error) {
	row, result, err := s.start(ctx, true)
	if err == nil {
		select {
		case row = <-result:
		case <-ctx.Done():
		}
	}
	return row, err
}

// start begins a snapshot. The channel receives its final row.
func (s *Service) start(ctx context.Context, scheduled bool) (catalog.SnapshotRow, <-chan catalog.SnapshotRow, error) {
	s.taking.Add(1)
	row, err := s.opts.Catalog.Snapshots().Begin(ctx, s.opts.Broker, s.opts.Boot, scheduled)
	if err != nil {
		s.taking.Add(-1)
		return row, nil, err
	}
	result := make(chan catalog.SnapshotRow, 1)
	s.opts.Group.Go("snapshot", func(ctx context.Context) error {
		defer s.opts.Host.CleanSoon()
		defer s.taking.Add(-1)
		defer job.Begin(ctx, job.Snapshot)()
		result <- s.complete(ctx, row)
		return nil
	})
	return row, result, nil
}

// complete writes a snapshot and records the result in its row, which it returns.
func (s *Service) complete(ctx context.Context, row catalog.SnapshotRow) catalog.SnapshotRow {
	next, err := s.write(ctx, row)
	if err == nil {
		err = s.opts.Catalog.Snapshots().Write(ctx, row, &next)
	}
	if err == nil {
		s.opts.Logger.Info("a snapshot was taken", "snapshot", row.ID.String(), "streams", next.Streams, "shards not captured in full", next.Missing)
		return next
	}
	if ctx.Err() != nil {
		return row
	}
	s.opts.Logger.Error("a snapshot failed", "snapshot", row.ID.String(), "error", err)
	if next.State == catalog.SnapshotKept && errors.Is(err, meta.ErrUnknown) {
		return row // The row may say "kept" after all. The next Clean finds out.
	}
	if errors.Is(s.opts.Catalog.Snapshots().Fail(ctx, row, err.Error()), meta.ErrConflict) {
		// Another broker considered this one lost, and may have cleaned up before the last write.
		_ = s.opts.Store.Snapshots().Hide(ctx, row.ID)
		_ = s.opts.Store.Snapshots().Remove(ctx, row.ID)
	}
	row.State = catalog.SnapshotLeaving
	return row
}

func (s *Service) setState(ctx context.Context, row catalog.SnapshotRow, state catalog.SnapshotState) error {
	next := row
	next.State = state
	return s.opts.Catalog.Snapshots().Write(ctx, row, &next)
}

// Missing lists the shards whose newest records a snapshot may lack.
func (s *Service) Missing(ctx context.Context, id meta.SnapshotID) ([]tiering.MissingShard, error) {
	snap, err := s.opts.Store.Snapshots().Load(ctx, id)
	if err != nil {
		return nil, err
	}
	return snap.Missing, nil
}
