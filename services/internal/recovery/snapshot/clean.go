package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

// Drop deletes a snapshot. The objects that only the snapshot needed are removed soon afterwards.
func (s *Service) Drop(ctx context.Context, row catalog.SnapshotRow) error {
	if s.inProgress(row) {
		return meta.Errorf(meta.ErrConflict, "snapshot %s is being taken: wait until it is complete", row.ID)
	}
	if row.State == catalog.SnapshotKept {
		next := row
		next.State, next.By, next.Boot = catalog.SnapshotLeaving, s.opts.Broker, s.opts.Boot
		if err := s.opts.Catalog.Snapshots().Write(ctx, row, &next); err != nil {
			return err
		}
	}
	s.opts.Host.CleanSoon()
	return nil
}

// Clean advances the removal of the snapshots that were deleted or never completed. The broker
// calls it periodically and after [Host.CleanSoon].
func (s *Service) Clean(ctx context.Context) error {
	rows, err := s.opts.Catalog.Snapshots().List(ctx)
	if err != nil {
		return err
	}
	live := map[meta.SnapshotID]bool{}
	var failed error
	for _, row := range rows {
		if row.State == catalog.SnapshotTaking && !s.inProgress(row) {
			// It passes through "leaving" because its descriptor may have been written.
			why := fmt.Sprintf("broker %s stopped or could not reach the catalog while it took the snapshot", row.By)
			if err := s.opts.Catalog.Snapshots().Fail(ctx, row, why); err != nil {
				return err
			}
			s.opts.Host.CleanSoon()
			continue
		}
		live[row.ID] = row.State != catalog.SnapshotGone
		if _, registered := s.opts.Host.FindBroker(row.By); registered && row.By != s.opts.Broker {
			continue // That broker removes it.
		}
		if row.State == catalog.SnapshotLeaving || row.State == catalog.SnapshotGone {
			failed = errors.Join(failed, s.remove(ctx, row))
		}
	}
	s.descriptors.retain(live)
	return failed
}

// RemoveOrphans removes the failed snapshots that the bucket still has. A broker that was cut off may
// store a descriptor after its snapshot was removed. Nothing keeps that snapshot's records, but a restore would use it.
// Other snapshots without a row stay, because the catalog may have been put back to an earlier state.
func (s *Service) RemoveOrphans(ctx context.Context) error {
	store := s.opts.Store
	ids, listErr := store.Snapshots().IDs(ctx) // This comes first, because a row is written before its objects.
	rows, rowsErr := s.opts.Catalog.Snapshots().List(ctx)
	failed, failedErr := s.opts.Catalog.Snapshots().Failed(ctx)
	if err := errors.Join(listErr, rowsErr, failedErr); err != nil {
		return err
	}
	for _, id := range ids {
		gaveUp := slices.ContainsFunc(failed, func(f catalog.FailedSnapshot) bool { return f.ID == id })
		if !gaveUp || slices.ContainsFunc(rows, func(row catalog.SnapshotRow) bool { return row.ID == id }) {
			continue
		}
		if err := store.Snapshots().Hide(ctx, id); err != nil {
			return err
		}
		if err := store.Snapshots().Remove(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// inProgress reports whether a running broker is still taking a snapshot.
func (s *Service) inProgress(row catalog.SnapshotRow) bool {
	if row.State != catalog.SnapshotTaking {
		return false
	}
	if row.By == s.opts.Broker {
		return row.Boot == s.opts.Boot && s.taking.Load() > 0
	}
	by, ok := s.opts.Host.FindBroker(row.By)
	return ok && by.Boot == row.Boot
}

// remove takes a snapshot from "leaving" to "gone", or removes one that is gone.
func (s *Service) remove(ctx context.Context, row catalog.SnapshotRow) error {
	if err := s.opts.Store.Snapshots().Hide(ctx, row.ID); err != nil {
		return err
	}
	if row.State == catalog.SnapshotLeaving {
		defer s.opts.Host.CleanSoon()
		return s.setState(ctx, row, catalog.SnapshotGone)
	}
	for part, err := range s.opts.Store.Snapshots().LooseParts(ctx, row.ID) {
		if err == nil || errors.Is(err, meta.ErrCorrupt) {
			err = s.unpin(ctx, row.ID, part)
		}
		if err != nil {
			return err
		}
	}
	if err := s.opts.Store.Snapshots().Remove(ctx, row.ID); err != nil {
		return err
	}
	return s.opts.Catalog.Snapshots().Write(ctx, row, nil)
}

// unpin has the shards in one part of a deleted snapshot scanned for the objects that only
// the snapshot kept.
func (s *Service) unpin(ctx context.Context, id meta.SnapshotID, part []byte) error {
	export, err := catalog.DecodeExport(part)
	if err != nil {
		s.opts.Logger.Warn("a part of a deleted snapshot is damaged, so every shard is checked for garbage", "snapshot", id.String(), "error", err)
		return s.opts.Catalog.Garbage().RestartAudit(ctx)
	}
	var changed []meta.ShardID
	for _, was := range export.Shards {
		if was.Base.IsZero() {
			continue
		}
		now, err := s.opts.Catalog.Shard(ctx, was.ID)
		switch {
		case errors.Is(err, meta.ErrNotFound): // The stream is deleted, and its purge removes the objects.
			if id.Generation < s.opts.Store.Ownership().Generation() { // Or a restore has removed the shard.
				changed = append(changed, was.ID)
			}
		case err != nil:
			return err
		case now.State != catalog.ShardHibernating || manifestID(now.Base) != manifestID(was.Base):
			changed = append(changed, was.ID)
		}
	}
	return s.opts.Catalog.Garbage().Note(ctx, changed)
}
