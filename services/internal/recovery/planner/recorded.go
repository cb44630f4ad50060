package planner

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
)

// This file is the part of the inventory that reads the catalog's rows, from the journal and from snapshots.

func (in *inventory) readJournal(ctx context.Context) (err error) {
	below := uint32(journal.AllGenerations)
	if in.opts.Goal == ToAdopt { // The running cluster has given the rows.
		for _, l := range in.opts.adopt {
			in.only[l.Name] = true
		}
		in.addJournaled(&catalog.Journal{LeftOut: in.opts.adopt})
		in.Source, err = ReadSource(ctx, in.source, below)
		return err
	}
	if in.opts.Resumed {
		below = in.opts.Lineage.Generation()
	}
	j, err := journal.Scan(ctx, journal.In(in.source.Bucket()), below, in.opts.Scratch, in.addJournaled)
	if err == nil {
		in.Source, err = sourceWith(ctx, in.source, j)
	}
	return err
}

func (in *inventory) addJournaled(j *catalog.Journal) {
	for _, row := range j.Streams {
		in.found(fact{Of: row.Shard(0), Journaled: &row})
	}
	for name, b := range j.Bases {
		in.found(fact{Of: meta.ShardID{Stream: name, Incarnation: b.Incarnation}, Bases: &b})
	}
	for _, l := range j.LeftOut {
		in.found(fact{Of: meta.ShardID{Stream: l.Name, Incarnation: l.Incarnation}, LeftOut: &l})
	}
	for _, t := range j.Timelines {
		in.found(fact{Of: t.Shard, Timeline: &t.Timeline})
	}
}

// readRows reads a snapshot, and chooses the settings that belong to no stream.
func (in *inventory) readRows(ctx context.Context) error {
	j := in.Journal
	if in.opts.Goal == ToAdopt {
		in.settings.Namespaces = slices.Clip(in.opts.namespaces)
		return nil
	}
	in.served = max(in.uploaded, j.Generation)
	for _, s := range in.Snapshots {
		in.served = max(in.served, s.ID.Generation)
	}
	in.Newest = max(in.Newest, in.served)
	if err := in.chooseSnapshot(ctx); err != nil {
		return err
	}
	in.snapshotFloor = in.settings.Cluster.Floor
	in.settings.Cluster.Floor = max(in.snapshotFloor, j.Cluster.Floor)
	if !in.Exact && !in.snapshotIsNewer() {
		in.settings.Namespaces, in.settings.Quotas = j.Namespaces, j.Quotas
		if j.HasTokens() {
			in.settings.Tokens = j.Tokens
		}
	}
	return nil
}

// chooseSnapshot reads the snapshot that was asked for, or else the newest readable one.
func (in *inventory) chooseSnapshot(ctx context.Context) error {
	if in.Exact = in.opts.Snapshot != ""; in.Exact {
		snap, err := in.Find(in.opts.Snapshot)
		if err != nil {
			return err
		}
		if err = in.readSnapshot(ctx, snap); damaged(err) {
			err = errDamagedSnapshot(snap.ID, err)
		}
		return err
	}
	skipped := maps.Clone(in.Unreadable)
	maps.DeleteFunc(skipped, func(_ meta.SnapshotID, err error) bool { return !errors.Is(err, meta.ErrCorrupt) })
	for i := len(in.Snapshots) - 1; i >= 0 && in.Snapshot == nil; i-- {
		if err := in.readSnapshot(ctx, in.Snapshots[i]); damaged(err) {
			skipped[in.Snapshots[i].ID] = err
		} else if err != nil {
			return err
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(skipped), meta.SnapshotID.Compare) {
		if in.Snapshot == nil || id.Compare(in.Snapshot.ID) > 0 {
			in.lose("snapshot %s cannot be read, so the tokens and the empty streams that only it has are lost: %v", id, skipped[id])
		}
	}
	in.Exact = in.IsCopy() // Whatever is newer than its snapshot belongs to a copy that has not finished.
	if in.Snapshot == nil && in.Journal.Generation == 0 {
		for _, err := range in.source.Bucket().List(ctx, CopyFolder, "") {
			in.lose("the bucket is a backup copy without a readable snapshot, so it may lack any record: run `varve backup copy` again")
			return err
		}
	}
	return nil
}

// readSnapshot makes a snapshot the plan's, if all of its parts can be read.
func (in *inventory) readSnapshot(ctx context.Context, snap *tiering.Snapshot) error {
	var all catalog.Export
	reading := in.beginReading()
	if err := eachPart(ctx, in.source, snap, func(e catalog.Export) {
		all.Cluster, all.Tokens, all.Tombstones = e.Cluster, append(all.Tokens, e.Tokens...), append(all.Tombstones, e.Tombstones...)
		all.Purged = append(all.Purged, e.Purged...)
		all.Folded = cmp.Or(all.Folded, e.Folded)
		all.Namespaces, all.Quotas = append(all.Namespaces, e.Namespaces...), append(all.Quotas, e.Quotas...)
		for _, row := range e.Streams {
			in.found(fact{Of: row.Shard(0), Reading: reading, Captured: &catalog.StreamShards{Stream: row, Shards: slices.Clone(e.Shards[:row.Shards])}})
			e.Shards = e.Shards[row.Shards:]
		}
		for _, t := range e.Timelines {
			in.found(fact{Of: t.Shard, Reading: reading, Timeline: &t.Timeline})
		}
		for _, p := range e.Progress {
			in.found(fact{Of: p.Shard, Reading: reading, Progress: &p})
		}
	}); err != nil {
		return err
	}
	for _, m := range snap.Missing {
		in.found(fact{Of: m.Shard, Reading: reading, Unreached: true})
	}
	in.Snapshot, in.settings = snap, all
	in.void[reading] = !in.Exact && snap.ID.Generation < in.Journal.Generation // A later generation's journal has all that it kept.
	return nil
}

// findArchived reads all snapshots for [findPurged], if the journal may lack a purge.
func (in *inventory) findArchived(ctx context.Context) error {
	if len(in.dead) == 0 {
		return nil
	}
	return in.eachArchived(ctx, func(id meta.ShardID) {
		if id.Incarnation <= in.dead[id.Stream] {
			in.found(fact{Of: id, Archived: true})
		}
	})
}

func (in *inventory) eachArchived(ctx context.Context, visit func(meta.ShardID)) error {
	if in.Journal.Doubt == "" || in.Packs == nil {
		return nil
	}
	for _, snap := range in.Snapshots {
		if err := eachPart(ctx, in.source, snap, func(e catalog.Export) {
			for _, row := range e.Shards {
				if !row.Base.IsZero() {
					visit(row.ID)
				}
			}
		}); err != nil && !damaged(err) {
			return err
		}
	}
	return nil
}
