package outdated

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// This file compares a catalog that was recovered from one member with the whole bucket.

// mark is the newest archive mark of a shard. The epoch of a manifest is zero until that has been read.
type mark struct {
	Position
	lsn meta.LSN
}

func (m mark) after(lineage meta.Lineage, lsn meta.LSN) bool {
	return cmp.Or(cmp.Compare(m.Lineage, lineage), cmp.Compare(m.lsn, lsn)) > 0
}

// follows reports whether the mark continues the row's base. Other marks of earlier lineages have been given up.
func (m mark) follows(row catalog.ShardRow) bool {
	return m.Lineage >= row.Lineage && m.after(row.Base.Lineage, row.Base.Mark)
}

func (c check) compareRecovered(ctx context.Context) error {
	if c.setback.Unchecked {
		if err := c.compareBucket(ctx); err != nil {
			return err
		}
	}
	shards, ctx := errgroup.WithContext(ctx)
	shards.SetLimit(parallelShards)
	for _, row := range c.Assigned {
		if c.lacksReplica(row) {
			shards.Go(func() error { return c.compareRemoved(ctx, row) })
		}
	}
	return shards.Wait()
}

// compareBucket repeats the deletes and creations that the catalog has lost, and stops the shards of which it has lost changes.
// Several brokers may do so at once, and it can be repeated. None serves before one has finished.
func (c check) compareBucket(ctx context.Context) error {
	marks, err := c.newestMarks(ctx)
	if err != nil {
		return err
	}
	at, err := c.Catalog.Revision(ctx)
	if err != nil {
		return err
	}
	streams := map[meta.StreamName]knownStream{}
	var archived []meta.ShardID
	for s, err := range c.Catalog.Streams().Each(ctx, at) {
		if err != nil {
			return err
		}
		streams[s.Stream.Name] = knownStream{s.Stream.Incarnation, s.Stream.Shards}
		for _, row := range s.Shards {
			if marks[row.ID].follows(row) {
				archived = append(archived, row.ID)
			}
		}
	}
	lost := c.findLostStreams(marks, streams)
	if err := c.repeatDeletes(ctx, streams, lost); err != nil {
		return err
	}
	for name, s := range lost {
		if err := c.bringBack(ctx, name, streams[name], s, marks); err != nil {
			return err
		}
		archived = append(archived, s.archived...) // Another broker may have recreated it from fewer marks.
	}
	shards, each := errgroup.WithContext(ctx)
	shards.SetLimit(parallelShards)
	for _, id := range archived {
		shards.Go(func() error { return c.compareMark(each, id, marks[id]) })
	}
	if err := shards.Wait(); err != nil {
		return err
	}
	if err := c.findLostSnapshots(ctx); err != nil {
		return err
	}
	if err := c.dropLostEntries(ctx); err != nil {
		return err
	}
	return c.Catalog.Setbacks().FinishRecovery(ctx)
}

// findLostSnapshots gives rows to the snapshots that the catalog has missed. Otherwise their objects would be
// collected, and their numbers used again.
func (c check) findLostSnapshots(ctx context.Context) error {
	ids, err := c.Store.Snapshots().IDs(ctx)
	if err != nil {
		return unlessUnreadable(err)
	}
	for _, id := range ids {
		if id.Generation != c.Store.Ownership().Generation() {
			continue
		}
		s, err := c.Store.Snapshots().Load(ctx, id)
		if unlessUnreadable(err) != nil {
			return err
		}
		row := catalog.SnapshotRow{ID: id, State: catalog.SnapshotKept} // Status shows an unreadable one.
		if err == nil {
			row = planner.SnapshotRow(s)
		} else if errors.Is(err, bucket.ErrNotExist) {
			row.State = catalog.SnapshotGone
		}
		if err := c.Catalog.Snapshots().Recover(ctx, row, c.setback.Recovered); err != nil {
			return err
		}
	}
	return nil
}

// dropLostEntries deletes the journal's entries from after the recovered revision. The catalog uses those
// revisions again, and a restore would take the lost entries for the newest. A checkpoint replaces them.
func (c check) dropLostEntries(ctx context.Context) error {
	lost, err := journal.KeysAfter(ctx, c.Store.Bucket(), c.Store.Ownership().Generation(), c.setback.Recovered)
	if err != nil || len(lost) == 0 {
		return unlessUnreadable(err)
	}
	now, err := c.Catalog.Setbacks().Get(ctx)
	if err != nil || !now.Unchecked {
		return err // Another broker has finished, and the listing may have its new entries.
	}
	failed, err := c.Store.Remove(ctx, lost)
	if err != nil {
		return err
	}
	if len(failed) > 0 {
		return &bucket.DeleteError{Failed: failed}
	}
	return nil
}

// newestMarks returns the newest mark of each shard, from the manifests and the packs.
func (c check) newestMarks(ctx context.Context) (map[meta.ShardID]mark, error) {
	marks := map[meta.ShardID]mark{}
	add := func(id meta.ShardID, m mark) {
		if known := marks[id]; m.after(known.Lineage, known.lsn) {
			marks[id] = m
		}
	}
	for m, err := range c.Store.Manifests(ctx) {
		if err != nil {
			return nil, err
		}
		add(m.Shard, mark{Position{Lineage: m.ID.Lineage}, m.ID.Mark})
	}
	scan := tiering.PackScan{AcceptLoss: true, Begin: func() {}, Visit: func(entries []pack.Entry) {
		for i := range entries {
			if e := &entries[i]; !e.IsCut() {
				add(e.Shard, mark{Position{e.Lineage, e.Epoch}, e.Mark})
			}
		}
	}}
	_, _, err := scan.Run(ctx, c.Store)
	return marks, unlessUnreadable(err)
}

// repeatDeletes deletes the streams whose tombstones are in the bucket, and removes the deleted ones from lost.
func (c check) repeatDeletes(ctx context.Context, streams map[meta.StreamName]knownStream, lost map[meta.StreamName]lostStream) error {
	for t, err := range c.Store.Tombstones().All(ctx) {
		if err != nil {
			clear(lost) // Any of them may be deleted.
			return unlessUnreadable(err)
		}
		if t.Covers(lost[t.Stream].incarnation) {
			delete(lost, t.Stream)
		}
		known, exists := streams[t.Stream]
		if !exists || !t.Covers(known.incarnation) {
			continue
		}
		if err := c.repeatDelete(ctx, t.Stream, known.incarnation); err != nil {
			return err
		}
		delete(streams, t.Stream)
	}
	return nil
}

func (c check) repeatDelete(ctx context.Context, name meta.StreamName, incarnation meta.Incarnation) error {
	if _, err := c.Catalog.Streams().Delete(ctx, name, incarnation); err != nil {
		return unlessUnknown(err)
	}
	c.Logger.Warn("repeated a delete that the recovered catalog had lost", "stream", name.String())
	return nil
}

func (c check) compareMark(ctx context.Context, id meta.ShardID, m mark) error {
	if m.Epoch == 0 {
		manifest, err := c.Store.LoadStored(ctx, id, tiering.ManifestID{Lineage: m.Lineage, Mark: m.lsn})
		if err != nil {
			return unlessUnreadable(err)
		}
		m.Epoch = manifest.Epoch
	}
	return c.stopShard(ctx, id, m.Position, func(row catalog.ShardRow) bool {
		if !m.follows(row) {
			return false
		}
		return row.State != catalog.ShardServed || m.aheadOf(row)
	})
}

// lacksReplica reports whether a row from before the recovery counts on a replica that this broker does not have.
func (c check) lacksReplica(row catalog.ShardRow) bool {
	member, _ := row.Member(c.Self.Broker)
	_, held := c.Replicas[row.ID]
	return member == c.Self && !held && row.Revision <= c.setback.Recovered
}

// compareRemoved stops such a shard if it has archived records. The catalog may have lost its hibernation,
// which removes the replicas, and empty ones would continue from the old base.
func (c check) compareRemoved(ctx context.Context, row catalog.ShardRow) error {
	newest, err := c.Store.Newest(ctx, row.ID, row.Lineage, tiering.ManifestID{})
	if err != nil || newest == nil {
		return unlessUnreadable(err)
	}
	m := mark{Position{newest.Lineage, newest.Epoch}, newest.Mark}
	return c.stopShard(ctx, row.ID, m.Position, func(row catalog.ShardRow) bool { return c.lacksReplica(row) && m.follows(row) })
}
