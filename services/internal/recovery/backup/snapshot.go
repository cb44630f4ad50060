package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
)

const (
	snapshotPoll = 50 * time.Millisecond
	// snapshotTurn is how long a copy waits for a snapshot that someone else is taking.
	snapshotTurn = 30 * time.Minute
	// A copy takes up to snapshotAttempts snapshots. The pause between them doubles, to outlast a broker's restart.
	snapshotAttempts, firstPause = 5, 2 * time.Second
)

// failedSnapshot is the error of a snapshot that began and was not completed.
type failedSnapshot struct{ id, why string }

func (e *failedSnapshot) Error() string {
	return fmt.Sprintf("snapshot %s failed: %s", e.id, cmp.Or(e.why, "see the server's log for the cause"))
}

// AwaitSnapshot waits until a snapshot that has begun is kept, and returns it.
func AwaitSnapshot(ctx context.Context, c *sdk.Client, s *sdk.Snapshot) (*sdk.Snapshot, error) {
	for s.GetState() == string(catalog.SnapshotTaking) {
		if job.Sleep(ctx, snapshotPoll); ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		now, err := c.Snapshots(ctx, s.GetId())
		if errors.Is(err, sdk.ErrNotFound) {
			all, _ := c.Snapshots(ctx, "") // Only the list still has the reason.
			if i := slices.IndexFunc(all, func(other *sdk.Snapshot) bool { return other.GetId() == s.GetId() }); i >= 0 {
				s = all[i]
			}
			break
		} else if err != nil {
			return nil, err
		}
		s = now[0]
	}
	if s.GetState() != string(catalog.SnapshotKept) {
		return nil, &failedSnapshot{s.GetId(), s.GetFailure()}
	}
	return s, nil
}

// inTurn repeats a call while it conflicts with a snapshot that is being taken.
func inTurn(ctx context.Context, call func() error) error {
	for began := time.Now(); ; job.Sleep(ctx, time.Second) {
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

// takeSnapshot takes snapshots until one is complete and atomic. The last attempt may leave one that is not.
func (r *copyRun) takeSnapshot(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		s, err := r.replaceSnapshot(ctx)
		why := retryReason(s, err)
		if why == "" || attempt == snapshotAttempts || ctx.Err() != nil {
			return err
		}
		if r.Retrying != nil {
			r.Retrying(why)
		}
		job.Sleep(ctx, job.Backoff{First: firstPause, Max: time.Minute}.Delay(attempt))
	}
}

// retryReason says why another snapshot may be better, or is empty.
func retryReason(s *sdk.Snapshot, err error) string {
	_, failed := errors.AsType[*failedSnapshot](err)
	call, _ := errors.AsType[*sdk.Error](err)
	switch {
	case failed, call != nil && (call.Retryable || call.Applied == sdk.AppliedUnknown):
		return err.Error()
	case s.GetMissing() > 0:
		return fmt.Sprintf("snapshot %s could not reach every shard", s.GetId())
	case s.GetNotAtomic():
		return fmt.Sprintf("snapshot %s is not atomic", s.GetId())
	}
	return ""
}

// replaceSnapshot replaces the snapshot of the run's note by a new one.
func (r *copyRun) replaceSnapshot(ctx context.Context) (s *sdk.Snapshot, _ error) {
	if err := r.deleteSnapshot(ctx); err != nil {
		return nil, err
	}
	if err := inTurn(ctx, func() (err error) {
		s, err = r.Cluster.CreateSnapshot(ctx)
		return err
	}); err != nil {
		return nil, err
	}
	r.note.Snapshot = s.GetId()
	if err := r.guarded(ctx, r.advance); err != nil {
		return nil, err
	}
	return AwaitSnapshot(ctx, r.Cluster, s)
}
