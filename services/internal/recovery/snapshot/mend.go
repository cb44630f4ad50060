package snapshot

import (
	"cmp"
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/crc"
	"github.com/varve-io/varve/tiering"
)

// Check reads a kept snapshot's own objects through a store without a cache. It writes a lost descriptor
// again from the parts. The error is a [*tiering.DamagedError] if that is not possible, or a part is lost.
func (s *Service) Check(ctx context.Context, fresh *tiering.Store, row catalog.SnapshotRow) error {
	snap, err := fresh.Snapshots().Load(ctx, row.ID)
	if damaged(err) && s.stillKept(ctx, row.ID) {
		if snap, err = describeParts(ctx, fresh, row, err); err == nil {
			s.opts.Logger.Warn("the descriptor of a snapshot is lost, and is rebuilt from its parts", "snapshot", row.ID.String())
			err = fresh.Snapshots().Put(ctx, snap)
		}
	}
	for i := 0; err == nil && i < len(snap.Parts); i++ {
		_, err = fresh.Snapshots().Part(ctx, snap, i)
	}
	if !s.stillKept(ctx, row.ID) { // It was deleted meanwhile, perhaps before its descriptor was written again.
		return s.opts.Store.Snapshots().Hide(ctx, row.ID)
	}
	if damaged(err) {
		return &tiering.DamagedError{Key: Folder(row.ID), Err: err}
	}
	return err
}

// Folder returns the prefix of a snapshot's objects.
func Folder(id meta.SnapshotID) string { return "snapshots/" + id.Key() + "/" }

// describeParts returns cause unless the parts have all that the row counts. Nothing else records which
// shards a snapshot could not reach, so it must have none.
func describeParts(ctx context.Context, store *tiering.Store, row catalog.SnapshotRow, cause error) (*tiering.Snapshot, error) {
	snap := &tiering.Snapshot{ID: row.ID, Created: row.Created, Scheduled: row.Scheduled, NotAtomic: row.NotAtomic}
	for data, err := range store.Snapshots().LooseParts(ctx, row.ID) {
		var e catalog.Export
		if err == nil {
			e, err = catalog.DecodeExport(data)
		}
		if err != nil {
			return nil, err
		}
		snap.Cluster, snap.Level, snap.Revision = e.Cluster.ID, e.Cluster.Level, int64(e.Revision)
		snap.Features = append(snap.Features, e.Features...)
		part := tiering.SnapshotPart{Size: int64(len(data)), CRC: crc.Sum(data[:len(data)-4])}
		if len(e.Progress) > 0 {
			part.First = catalog.ProgressPlace
		}
		for _, stream := range e.Streams {
			part.First = cmp.Or(part.First, catalog.Place(stream.Name))
			if !stream.Name.Internal() {
				snap.Streams, snap.Shards = snap.Streams+1, snap.Shards+uint64(stream.Shards)
			}
		}
		snap.Parts = append(snap.Parts, part)
	}
	if row.Parts == 0 || uint64(len(snap.Parts)) != row.Parts || snap.Streams != row.Streams || snap.Shards != row.Shards || row.Missing > 0 {
		return nil, cause
	}
	return snap, nil
}
