package restore

import (
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// This file has the checks that keep a restore from acting on what one listing omits.

// usedGeneration returns the highest generation of the snapshots, the roots and, if no claim was
// found, the manifests. The new cluster's must be higher, or it would take the old objects for its own.
func usedGeneration(ctx context.Context, source *tiering.Store, snaps []*tiering.Snapshot, claimed bool) (used uint32, err error) {
	if used, err = source.PackGeneration(ctx); err != nil {
		return 0, err
	}
	for _, s := range snaps {
		used = max(used, s.ID.Generation)
	}
	if claimed {
		return used, nil
	}
	for m, err := range source.Manifests(ctx) {
		if err != nil {
			return 0, err
		}
		used = max(used, m.ID.Lineage.Generation())
	}
	return used, nil
}

// checkGeneration fails if another cluster has written in the new cluster's generation or a later one.
func (p *Plan) checkGeneration(generation uint32) error {
	if packs := p.Archive.Packs; packs != nil && packs.Root.Compare(pack.RootID{Generation: generation, Number: tiering.FirstRoot}) > 0 {
		return meta.Errorf(meta.ErrForeign, "root %s was written by a cluster whose claim the bucket did not list: start again with an empty data directory", packs.Root)
	}
	for i := range p.Archive.Shards {
		if m := &p.Archive.Shards[i]; m.Lineage.Generation() >= generation {
			return meta.Errorf(meta.ErrForeign, "manifest %s was written by a cluster whose claim the bucket did not list: start again with an empty data directory", m.Key())
		}
	}
	return nil
}

// snapshotRows returns a row for each snapshot that any listing has shown. A snapshot is to be
// removed only if a request for its descriptor finds none.
func (p *Plan) snapshotRows(ctx context.Context) ([]catalog.SnapshotRow, error) {
	ids, err := p.store.SnapshotIDs(ctx)
	if err != nil {
		return nil, err
	}
	var rows []catalog.SnapshotRow
	kept := slices.Clone(p.Snapshots)
	for _, id := range ids {
		if slices.ContainsFunc(p.Snapshots, func(s *tiering.Snapshot) bool { return s.ID == id }) {
			continue
		}
		switch s, err := p.store.LoadSnapshot(ctx, id); {
		case err == nil:
			kept = append(kept, s)
		case errors.Is(err, bucket.ErrNotExist):
			rows = append(rows, catalog.SnapshotRow{ID: id, State: catalog.SnapshotGone})
		default:
			return nil, err
		}
	}
	for _, s := range kept {
		rows = append(rows, catalog.SnapshotRow{
			ID: s.ID, State: catalog.SnapshotKept, Scheduled: s.Scheduled, Created: s.Created, Streams: s.Streams, Shards: s.Shards, Missing: uint64(len(s.Missing)),
		})
	}
	return rows, nil
}
