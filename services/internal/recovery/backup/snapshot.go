package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/run"
)

const (
	snapshotPoll = 50 * time.Millisecond
	// snapshotTurn is how long a copy waits for a snapshot that someone else is taking.
	snapshotTurn = 30 * time.Minute
)

// AwaitSnapshot waits until a snapshot that has begun is kept, and returns it.
func AwaitSnapshot(ctx context.Context, c *sdk.Client, s *sdk.Snapshot) (*sdk.Snapshot, error) {
	for s.GetState() == string(catalog.SnapshotTaking) {
		if run.Sleep(ctx, snapshotPoll); ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		now, err := c.Snapshots(ctx, s.GetId())
		if errors.Is(err, sdk.ErrNotFound) {
			break
		} else if err != nil {
			return nil, err
		}
		s = now[0]
	}
	if s.GetState() != string(catalog.SnapshotKept) {
		return nil, fmt.Errorf("snapshot %s failed: see the server's log for the cause", s.GetId())
	}
	return s, nil
}

// inTurn repeats a call while it conflicts with a snapshot that is being taken.
func inTurn(ctx context.Context, call func() error) error {
	for began := time.Now(); ; run.Sleep(ctx, time.Second) {
		if err := call(); !errors.Is(err, sdk.ErrConflict) || time.Since(began) > snapshotTurn {
			return err
		}
	}
}

// deleteSnapshot deletes the snapshot that was taken for a run, if there is one and a cluster to ask.
func (r *copyRun) deleteSnapshot(ctx context.Context) error {
	if r.note.Snapshot == "" || r.Cluster == nil {
		return nil
	}
	err := inTurn(ctx, func() error { return r.Cluster.DeleteSnapshot(ctx, r.note.Snapshot) })
	if err != nil && !errors.Is(err, sdk.ErrNotFound) {
		return err
	}
	r.note.Snapshot = ""
	return nil
}

// takeSnapshot replaces the snapshot of the run's note by a new one.
func (r *copyRun) takeSnapshot(ctx context.Context) error {
	if err := r.deleteSnapshot(ctx); err != nil {
		return err
	}
	var s *sdk.Snapshot
	if err := inTurn(ctx, func() (err error) {
		s, err = r.Cluster.CreateSnapshot(ctx)
		return err
	}); err != nil {
		return err
	}
	r.note.Snapshot = s.GetId()
	if err := r.advance(ctx); err != nil {
		return err
	}
	_, err := AwaitSnapshot(ctx, r.Cluster, s)
	return err
}
