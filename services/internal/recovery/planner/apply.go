package planner

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
)

// Import writes the plan's rows into a new catalog. All tokens are disabled. It can be repeated.
func (p *Plan) Import(ctx context.Context, cat *catalog.Catalog) error {
	rows := p.settings
	rows.Features, rows.Tokens = p.Features, slices.Clone(rows.Tokens)
	rows.Folded = p.folded.Folded
	for i := range rows.Tokens {
		rows.Tokens[i].Disabled = true
	}
	if err := errors.Join(cat.Restore().RaiseFloor(ctx, rows.Cluster.Floor), cat.Restore().Import(ctx, rows), cat.LeftOutStreams().Import(ctx, nil)); err != nil {
		return err
	}
	if err := p.batches(func(streams []*Stream) error { return p.importStreams(ctx, cat, streams) }); err != nil {
		return err
	}
	rewound := p.Journal.RewoundBy
	if p.Exact || p.resumesLogs() {
		rewound = p.lineage().Generation()
	} else if rewound == 0 || p.Journal.Generation < p.served { // Nothing says how the last cluster began.
		rewound = p.served
	}
	return errors.Join(cat.Purges().Import(ctx, p.Deleted, p.Purged), cat.Restore().NoteRewoundBy(ctx, rewound))
}

func (p *Plan) importStreams(ctx context.Context, cat *catalog.Catalog, streams []*Stream) error {
	all, rows := p.rowsOf(streams), catalog.Export{}
	for _, s := range all {
		rows.Streams, rows.Shards = append(rows.Streams, s.Stream), append(rows.Shards, s.Shards...)
	}
	var leftOut []catalog.LeftOut
	for _, s := range streams {
		if s.LeftOut != nil && p.opts.Goal != ToMove { // A new bucket holds nothing else.
			s.LeftOut.Unproven = s.LeftOut.Unproven || p.gap != ""
			leftOut = append(leftOut, *s.LeftOut)
		}
	}
	if err := cat.Restore().Import(ctx, rows); err != nil {
		return err
	}
	return errors.Join(cat.Timelines().Import(ctx, all, false), cat.LeftOutStreams().Add(ctx, leftOut), cat.Garbage().Note(ctx, removedShards(streams)))
}

// rowsOf returns the rows of the restored streams. Each shard with an archive hibernates there, in a lineage
// that no earlier cluster has used. [Plan.Rewrite] must have succeeded before any is opened.
func (p *Plan) rowsOf(streams []*Stream) (all []catalog.StreamShards) {
	for _, s := range streams {
		if !s.Fate.restores() {
			continue
		}
		rows := catalog.StreamShards{Stream: s.Row}
		age := s.Row.Config.Over(p.defaults[s.Name.Namespace]).RetentionAge
		for _, sh := range s.restoredShards() {
			row := p.rowOf(sh)
			if age > 0 && sh.Oldest > 0 {
				row.NextExpiry = sh.Oldest + meta.Micros(age.Microseconds()) + 1
			}
			if row.State == catalog.ShardHibernating && s.Row.Config.HasCompactionDeadline() {
				row.NextExpiry = 1 // It is woken at once, and plans its compaction.
			}
			rows.Shards = append(rows.Shards, row)
			if t := recordable(sh.Timeline); s.Fate == restored && len(t.Forks) > 0 {
				rows.Timelines = append(rows.Timelines, catalog.ShardTimeline{Shard: row.ID, Timeline: t})
			}
		}
		all = append(all, rows)
	}
	return all
}

func (p *Plan) rowOf(sh *Shard) catalog.ShardRow {
	id := sh.stream.Row.Shard(sh.Of.Shard)
	if sh.Mark == 0 {
		return catalog.ShardRow{ID: id, State: catalog.ShardCreated, Lineage: p.lineage()}
	}
	base := catalog.Base{Through: sh.ArchivedEnd - 1, Lineage: sh.Lineage, Mark: sh.Mark, Next: sh.NextOffset}
	if sh.rewritten() { // The manifest is in the shard's own lineage, so its marks must come after that one.
		base.Lineage, base.Through = p.lineage(), sh.Mark
	}
	return catalog.Asleep(id, p.lineage(), sh.Epoch, base)
}

func (sh *Shard) rewritten() bool {
	return sh.Changed != nil || sh.Mark != 0 && sh.stream.Fate == revived
}

// Rewrite stores the new manifests in the cluster's bucket. Copied is nil if that is the plan's. It can be repeated.
func (p *Plan) Rewrite(ctx context.Context, to *tiering.Store, copied *Copied) error {
	return p.batches(func(streams []*Stream) error {
		var shards []*Shard
		for _, s := range streams {
			shards = append(shards, s.restoredShards()...)
		}
		shards = slices.DeleteFunc(shards, func(sh *Shard) bool { return !sh.rewritten() })
		packs, entries := p.Packs, entriesOf(shards)
		source := salvager(p.source, packs, entries)
		defer source.Close()
		if copied != nil {
			var err error
			if packs, entries, err = copied.revived(shards); err != nil {
				return err
			}
		}
		target := salvager(to, packs, entries)
		defer target.Close()
		return forEach(ctx, parallel, shards, func(ctx context.Context, sh *Shard) error {
			old, err := sh.manifest(ctx, source.Store())
			if err == nil {
				err = p.rewrite(ctx, target.Store(), sh, old)
			}
			if err != nil {
				return fmt.Errorf("writing the manifest of shard %s: %w", sh.Of, err)
			}
			return nil
		})
	})
}

func (p *Plan) rewrite(ctx context.Context, to *tiering.Store, sh *Shard, old *tiering.Manifest) error {
	row := catalog.EncodeStream(sh.stream.Row)
	if sh.stream.Fate == revived {
		step, err := to.Transplant(ctx, old, tiering.Transplant{To: p.rowOf(sh).ID, Lineage: p.lineage(), Row: row})
		if err != nil {
			return err
		}
		return to.PutManifest(ctx, step)
	}
	m := *old
	m.Lineage, m.Row, m.Parent, m.Stored = p.lineage(), row, tiering.ManifestID{}, tiering.ManifestID{}
	if sh.FromLogs > 0 {
		if err := sh.uploadTail(ctx, p.tails[sh.Of], to, &m); err != nil {
			return err
		}
	}
	_, err := to.Mender().RebuildManifest(ctx, &m, new(tiering.Audit))
	return err
}

// removedShards returns the shards that have objects, and that their restored streams do not have.
func removedShards(streams []*Stream) (ids []meta.ShardID) {
	for _, s := range streams {
		for _, sh := range s.Shards[s.Row.Shards:] {
			if s.Fate.restores() && sh.Listed {
				ids = append(ids, sh.Of)
			}
		}
	}
	return ids
}

// SnapshotRow returns the row of a snapshot whose descriptor is in the bucket.
func SnapshotRow(s *tiering.Snapshot) catalog.SnapshotRow {
	row := catalog.SnapshotRow{
		ID: s.ID, State: catalog.SnapshotKept, Scheduled: s.Scheduled, Created: s.Created,
		Streams: s.Streams, Shards: s.Shards, Missing: uint64(len(s.Missing)), NotAtomic: s.NotAtomic,
	}
	if slices.Contains(s.Features, catalog.FeatureRecovery) {
		row.Parts = uint64(len(s.Parts))
	}
	return row
}

// SnapshotRows returns a row for each snapshot that any listing has shown. A snapshot is to be removed
// only if a request for its descriptor finds none.
func (p *Plan) SnapshotRows(ctx context.Context) (rows []catalog.SnapshotRow, _ error) {
	if err := p.readSnapshots(ctx, p.source); err != nil {
		return nil, err
	}
	for _, s := range p.Snapshots {
		rows = append(rows, SnapshotRow(s))
	}
	for id, err := range p.Unreadable {
		row := catalog.SnapshotRow{ID: id, State: catalog.SnapshotGone}
		if errors.Is(err, meta.ErrCorrupt) {
			row.State = catalog.SnapshotKept // The status shows it until an operator gives it up.
		}
		rows = append(rows, row)
	}
	return rows, nil
}
