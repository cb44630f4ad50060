package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/archive"
	"github.com/varve-io/varve/services/internal/gc"
	"github.com/varve-io/varve/tiering"
)

// kept is what this broker knows of the snapshots that keep objects.
type kept struct {
	mu     sync.Mutex
	snaps  map[meta.SnapshotID]*tiering.Snapshot // their descriptors
	taking atomic.Int32                          // calls that take a snapshot here, or are about to
}

// pinned lists the manifests of one incarnation that the given snapshots keep. A snapshot
// that cannot be read is an error, because it may keep anything.
func (b *Broker) pinned(ctx context.Context, rows []catalog.SnapshotRow, n meta.StreamName, i meta.Incarnation) ([]tiering.Pin, error) {
	var pins []tiering.Pin
	for _, row := range rows {
		s, err := b.captured(ctx, row.ID, n)
		if err != nil && !b.stillKept(ctx, row.ID) {
			return nil, gc.ErrWait // The snapshot is being deleted.
		}
		if err != nil {
			return nil, fmt.Errorf("snapshot %s: %w", row.ID, err)
		}
		for _, shard := range s.Shards {
			if pin := (tiering.Pin{Shard: shard.ID, ID: archive.ManifestID(shard.Base)}); shard.ID.Incarnation == i && !shard.Base.IsZero() && !slices.Contains(pins, pin) {
				pins = append(pins, pin)
			}
		}
	}
	return pins, nil
}

// stillKept is false only if the catalog says that a snapshot has been deleted.
func (b *Broker) stillKept(ctx context.Context, id meta.SnapshotID) bool {
	rows, err := b.opts.Catalog.Snapshots(ctx)
	return err != nil || slices.ContainsFunc(rows, func(r catalog.SnapshotRow) bool { return r.ID == id && r.State == catalog.SnapshotKept })
}

// captured is a stream as a snapshot has it; zero when it hasn't.
func (b *Broker) captured(ctx context.Context, id meta.SnapshotID, n meta.StreamName) (found catalog.StreamShards, err error) {
	b.kept.mu.Lock()
	snap := b.kept.snaps[id]
	b.kept.mu.Unlock()
	if snap == nil {
		if snap, err = b.opts.Store.LoadSnapshot(ctx, id); err != nil {
			return found, err
		}
		b.kept.mu.Lock()
		b.kept.snaps[id] = snap
		b.kept.mu.Unlock()
	}
	part, err := b.opts.Store.PartAt(ctx, snap, catalog.Place(n))
	if err == nil && part != nil {
		found, _, err = catalog.FindInExport(part, n)
	}
	return found, err
}

// tendSnapshots removes the snapshots that were deleted or never finished.
func (b *Broker) tendSnapshots(ctx context.Context) error {
	rows, err := b.opts.Catalog.Snapshots(ctx)
	if err != nil {
		return err
	}
	stay := map[meta.SnapshotID]bool{}
	var failed error
	for _, row := range rows {
		if row.State == catalog.SnapshotTaking && !b.taken(row) {
			next := row
			next.State = catalog.SnapshotLeaving // there may be a descriptor
			if err := b.opts.Catalog.WriteSnapshot(ctx, row, &next); err != nil {
				return err
			}
			b.purgeSoon()
			continue
		}
		stay[row.ID] = row.State != catalog.SnapshotGone
		if _, there := b.near.find(row.By); there && row.By != b.self.Broker {
			continue // that one ends it
		}
		if row.State == catalog.SnapshotLeaving || row.State == catalog.SnapshotGone {
			failed = errors.Join(failed, b.endSnapshot(ctx, row))
		}
	}
	b.kept.mu.Lock()
	defer b.kept.mu.Unlock()
	maps.DeleteFunc(b.kept.snaps, func(id meta.SnapshotID, _ *tiering.Snapshot) bool { return !stay[id] })
	return failed
}

// taken reports whether a snapshot's taker is still at it.
func (b *Broker) taken(row catalog.SnapshotRow) bool {
	if row.By == b.self.Broker {
		return row.Boot == b.boot && b.kept.taking.Load() > 0
	}
	by, ok := b.near.find(row.By)
	return ok && by.Boot == row.Boot
}

// DropSnapshot gives a snapshot up. Its objects go as far as nothing else needs them, soon.
func (b *Broker) DropSnapshot(ctx context.Context, row catalog.SnapshotRow) error {
	if row.State == catalog.SnapshotTaking && b.taken(row) {
		return meta.Errorf(meta.ErrConflict, "snapshot %s is being taken: wait for it", row.ID)
	}
	if row.State == catalog.SnapshotKept {
		next := row
		next.State, next.By, next.Boot = catalog.SnapshotLeaving, b.self.Broker, b.boot
		if err := b.opts.Catalog.WriteSnapshot(ctx, row, &next); err != nil {
			return err
		}
	}
	b.purgeSoon()
	return nil
}

// endSnapshot takes a snapshot one step further towards its end: first nobody can restore
// it any more, then its objects are no longer kept, then it is no more.
func (b *Broker) endSnapshot(ctx context.Context, row catalog.SnapshotRow) error {
	if err := b.opts.Store.HideSnapshot(ctx, row.ID); err != nil {
		return err
	}
	if row.State == catalog.SnapshotLeaving {
		next := row
		next.State = catalog.SnapshotGone
		err := b.opts.Catalog.WriteSnapshot(ctx, row, &next)
		b.purgeSoon()
		return err
	}
	for part, err := range b.opts.Store.LooseParts(ctx, row.ID) {
		if err == nil {
			err = b.unpin(ctx, row.ID, part)
		}
		if err != nil {
			return err
		}
	}
	if err := b.opts.Store.RemoveSnapshot(ctx, row.ID); err != nil {
		return err
	}
	return b.opts.Catalog.WriteSnapshot(ctx, row, nil)
}

// unpin has the shards in one part of a deleted snapshot scanned for the objects that only
// the snapshot kept.
func (b *Broker) unpin(ctx context.Context, id meta.SnapshotID, part []byte) error {
	e, err := catalog.DecodeExport(part)
	if err != nil {
		b.opts.Logger.Warn("a part of a deleted snapshot is damaged, so every shard is checked for garbage", "snapshot", id.String(), "error", err)
		return b.opts.Catalog.RestartAudit(ctx)
	}
	var changed []meta.ShardID
	for _, was := range e.Shards {
		if was.Base.IsZero() {
			continue
		}
		now, err := b.opts.Catalog.Shard(ctx, was.ID)
		switch {
		case errors.Is(err, meta.ErrNotFound): // Its purge is still open.
		case err != nil:
			return err
		case now.State != catalog.ShardHibernating || archive.ManifestID(now.Base) != archive.ManifestID(was.Base):
			changed = append(changed, was.ID)
		}
	}
	return b.opts.Catalog.NoteGarbage(ctx, changed)
}

// Missing lists the shards whose newest records a snapshot may lack.
func (b *Broker) Missing(ctx context.Context, id meta.SnapshotID) ([]tiering.MissingShard, error) {
	snap, err := b.opts.Store.LoadSnapshot(ctx, id)
	if err != nil {
		return nil, err
	}
	return snap.Missing, nil
}
