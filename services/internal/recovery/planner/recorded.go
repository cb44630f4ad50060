package planner

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// readRows adds what the journal and the snapshot record of the catalog.
func (p *Plan) readRows(ctx context.Context) error {
	j := p.Journal
	if p.opts.Adopt != nil {
		p.settings.Namespaces = slices.Clip(p.opts.Namespaces)
		return p.addLeftOut(p.opts.Adopt)
	}
	p.served = max(p.served, j.Generation)
	for _, s := range p.Snapshots {
		p.served = max(p.served, s.ID.Generation)
	}
	p.Newest = max(p.Newest, p.served)
	rows, err := p.chooseSnapshot(ctx)
	if err != nil {
		return err
	}
	p.settings = catalog.Export{Cluster: rows.Cluster, Tokens: rows.Tokens, Namespaces: rows.Namespaces, Quotas: rows.Quotas, Tombstones: rows.Tombstones}
	p.Archive.Floor = max(p.Archive.Floor, rows.Cluster.Floor, j.Cluster.Floor)
	for i := range j.Streams {
		row := &j.Streams[i]
		s := p.stream(streamID{row.Name, row.Incarnation})
		s.recorded, s.bases = row, catalog.Bases{Generation: j.Generation}
		if bases := j.Bases[row.Name]; bases.Incarnation == row.Incarnation {
			s.bases = bases
		}
	}
	if err := p.addLeftOut(j.LeftOut); err != nil {
		return err
	}
	var generation uint32
	if p.Snapshot != nil {
		generation = p.Snapshot.ID.Generation
	}
	newer := cmp.Or(cmp.Compare(generation, j.Generation), cmp.Compare(rows.Revision, j.Revision)) > 0
	if !p.Exact && !newer {
		p.settings.Namespaces, p.settings.Quotas = j.Namespaces, j.Quotas
	}
	if p.Snapshot != nil && (p.Exact || generation >= j.Generation) { // A later generation's journal has all that it kept.
		p.addSnapshot(rows, newer)
	}
	for id, base := range p.opts.Expected {
		p.shard(id).expect(base)
	}
	return p.planUnreached(ctx)
}

func (p *Plan) addLeftOut(streams []catalog.LeftOut) error {
	for i := range streams {
		l := &streams[i]
		s := p.stream(streamID{l.Name, l.Incarnation})
		if s.recorded != nil { // It was adopted.
			continue
		}
		s.leftOut, s.bases = l, l.Bases
		if p.opts.Adopt == nil && p.generationOf(s) >= p.Journal.Generation { // The journal lacks its adoption.
			l.Discarded = false
		}
		if l.Row != nil {
			row, err := catalog.DecodeStream(l.Row)
			if err != nil {
				return err
			}
			s.recorded = &row
		}
	}
	return nil
}

// addSnapshot adds the streams of the plan's snapshot. Newer says that it is newer than the journal.
func (p *Plan) addSnapshot(rows catalog.Export, newer bool) {
	generation, shards := p.Snapshot.ID.Generation, rows.Shards
	for i := range rows.Streams {
		row := &rows.Streams[i]
		own := shards[:row.Shards]
		shards = shards[row.Shards:]
		s := p.stream(streamID{row.Name, row.Incarnation})
		s.captured = row
		if newer || s.recorded == nil {
			s.recorded, s.leftOut = row, nil
		}
		if generation > max(s.bases.Generation, 1) {
			s.bases = catalog.BasesOf(catalog.StreamShards{Stream: *row, Shards: own}, generation)
		}
		for _, shard := range own {
			s.shard(shard.ID.Shard).Captured = &shard.Base
		}
	}
	for _, m := range p.Snapshot.Missing {
		if s := p.byID[streamOf(m.Shard)]; s != nil {
			s.shard(m.Shard.Shard).unreached = true
		}
	}
	for i := 0; i < len(rows.Progress) && p.Exact; i++ {
		p.shard(rows.Progress[i].Shard).progress = &rows.Progress[i]
	}
}

// chooseSnapshot returns the rows of the snapshot that was asked for, or else of the newest readable one.
func (p *Plan) chooseSnapshot(ctx context.Context) (rows catalog.Export, err error) {
	if p.Exact = p.opts.Snapshot != ""; p.Exact {
		if p.Snapshot, err = p.Find(p.opts.Snapshot); err != nil {
			return rows, err
		}
		if rows, err = readSnapshot(ctx, p.store, p.Snapshot); damaged(err) {
			err = errDamagedSnapshot(p.Snapshot.ID, err)
		}
		return rows, err
	}
	skipped := maps.Clone(p.Unreadable)
	maps.DeleteFunc(skipped, func(_ meta.SnapshotID, err error) bool { return !errors.Is(err, meta.ErrCorrupt) })
	for _, snap := range slices.Backward(p.Snapshots) {
		if rows, err = readSnapshot(ctx, p.store, snap); err == nil {
			p.Snapshot = snap
			break
		} else if !damaged(err) {
			return rows, err
		}
		skipped[snap.ID] = err
	}
	for _, id := range slices.SortedFunc(maps.Keys(skipped), meta.SnapshotID.Compare) {
		if p.Snapshot == nil || id.Compare(p.Snapshot.ID) > 0 {
			p.lose("snapshot %s cannot be read, so the tokens and the empty streams that only it has are lost: %v", id, skipped[id])
		}
	}
	if p.isCopy() { // Whatever is newer than its snapshot belongs to a copy that has not finished.
		p.Exact = true
	}
	if p.Snapshot == nil && p.Journal.Generation == 0 {
		for _, err := range p.store.Bucket().List(ctx, CopyFolder, "") {
			p.lose("the bucket is a backup copy without a readable snapshot, so it may lack any record: run `varve backup copy` again")
			return rows, err
		}
	}
	return rows, nil
}

// isCopy reports whether a backup copy has written the plan's snapshot, and no cluster has continued from it.
func (p *Plan) isCopy() bool {
	return p.Snapshot != nil && p.served == p.Snapshot.ID.Generation &&
		slices.ContainsFunc(p.Claims, func(c tiering.Claim) bool { return c.Cluster == CopyID(p.Snapshot.Cluster) })
}
