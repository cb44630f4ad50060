package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// Settings returns the new catalog's rows, except those of streams. All tokens are disabled.
func (p *Plan) Settings() catalog.Export {
	e := p.settings
	e.Features, e.Tombstones, e.Tokens = p.Features, p.Archive.Tombstones, slices.Clone(e.Tokens)
	for i := range e.Tokens {
		e.Tokens[i].Disabled = true
	}
	return e
}

// Rows yields the rows of the restored streams. Each shard with an archive hibernates there, in a lineage
// that no earlier cluster has used. [Plan.Rewrite] must have succeeded before any is opened.
func (p *Plan) Rows() iter.Seq[catalog.StreamShards] {
	return func(yield func(catalog.StreamShards) bool) {
		for _, s := range p.restored {
			rows := catalog.StreamShards{Stream: s.row}
			age := s.row.Config.Over(p.defaults[s.name.Namespace]).RetentionAge
			for _, sh := range s.shards[:s.row.Shards] {
				row := p.rowOf(sh)
				if age > 0 && sh.Oldest > 0 {
					row.NextExpiry = sh.Oldest + meta.Micros(age.Microseconds()) + 1
				}
				rows.Shards = append(rows.Shards, row)
			}
			if !yield(rows) {
				return
			}
		}
	}
}

func (p *Plan) rowOf(sh *Shard) catalog.ShardRow {
	id := sh.stream.row.Shard(sh.id.Shard)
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
	return sh.changed != nil || sh.Mark != 0 && sh.stream.fate == revived
}

// Rewrite stores the new manifests in the cluster's bucket, which has the plan's objects and the given
// packs, and tells the catalog how far readers' cursors stay valid. It can be repeated.
func (p *Plan) Rewrite(ctx context.Context, to *tiering.Store, packs *tiering.Packs, cat *catalog.Catalog) error {
	if err := p.noteEmptied(ctx, cat); err != nil {
		return err
	}
	target := tiering.NewSalvager(to)
	defer target.Close()
	target.Use(packs)
	shards := slices.DeleteFunc(p.Shards(), func(sh *Shard) bool { return !sh.rewritten() })
	return forEach(ctx, parallel, shards, func(ctx context.Context, sh *Shard) error {
		err := p.rewrite(ctx, target.Store(), sh)
		if err == nil && sh.stream.fate == restored {
			err = cat.ImportCut(ctx, p.rowOf(sh), catalog.Cut{Lineage: sh.Lineage, Next: sh.NextOffset})
		}
		if err != nil {
			return fmt.Errorf("writing the manifest of shard %s: %w", sh.id, err)
		}
		return nil
	})
}

// noteEmptied records which shards begin without records although the bucket has segments of them.
func (p *Plan) noteEmptied(ctx context.Context, cat *catalog.Catalog) error {
	return forEach(ctx, parallel, p.restored, func(ctx context.Context, s *stream) error {
		for _, sh := range s.shards[:s.row.Shards] {
			if sh.Mark != 0 || sh.lastSegment.IsZero() || s.fate != restored {
				continue
			}
			if err := cat.ImportCut(ctx, p.rowOf(sh), catalog.Cut{Lineage: sh.lastSegment.Lineage}); err != nil {
				return err
			}
		}
		return nil
	})
}

func (p *Plan) rewrite(ctx context.Context, to *tiering.Store, sh *Shard) error {
	old, err := p.manifest(ctx, sh)
	if err != nil {
		return err
	}
	row := catalog.EncodeStream(sh.stream.row)
	if sh.stream.fate == revived {
		step, err := to.Transplant(ctx, old, tiering.Transplant{To: p.rowOf(sh).ID, Lineage: p.lineage(), Row: row})
		if err != nil {
			return err
		}
		return to.PutManifest(ctx, step)
	}
	m := *old
	m.Lineage, m.Row, m.Parent, m.Stored = p.lineage(), row, tiering.ManifestID{}, tiering.ManifestID{}
	if sh.FromLogs > 0 {
		if err := sh.uploadTail(ctx, to, &m); err != nil {
			return err
		}
	}
	_, err = to.RebuildManifest(ctx, &m, new(tiering.Audit))
	return err
}

// Cuts returns a cut for each shard of a restored stream. A shard that the stream gained after the snapshot
// gets one that continues nothing, so that it begins empty if the stream gains it again.
func (p *Plan) Cuts() (cuts []pack.Header) {
	for _, s := range p.restored {
		for i := 0; i < len(s.shards) && s.fate == restored; i++ {
			if sh := s.shards[i]; sh.Mark == 0 {
				cuts = append(cuts, pack.Cut(sh.id, p.lineage(), pack.MarkID{}, 0))
			} else {
				cuts = append(cuts, pack.Cut(sh.id, p.lineage(), pack.MarkID(cmp.Or(sh.chosen, sh.ID())), sh.NextOffset))
			}
		}
	}
	return cuts
}

// RemovedShards returns the shards that have objects, and that their restored streams do not have.
func (p *Plan) RemovedShards() (ids []meta.ShardID) {
	for _, s := range p.restored {
		for _, sh := range s.shards[s.row.Shards:] {
			if len(sh.manifests) > 0 || !sh.lastSegment.IsZero() {
				ids = append(ids, sh.id)
			}
		}
	}
	return ids
}

// SnapshotRows returns a row for each snapshot that any listing has shown. A snapshot is to be removed
// only if a request for its descriptor finds none.
func (p *Plan) SnapshotRows(ctx context.Context) (rows []catalog.SnapshotRow, _ error) {
	if err := p.readSnapshots(ctx, p.store); err != nil {
		return nil, err
	}
	for _, s := range p.Snapshots {
		row := catalog.SnapshotRow{
			ID: s.ID, State: catalog.SnapshotKept, Scheduled: s.Scheduled, Created: s.Created,
			Streams: s.Streams, Shards: s.Shards, Missing: uint64(len(s.Missing)), NotAtomic: s.NotAtomic,
		}
		if slices.Contains(s.Features, catalog.FeatureRecovery) {
			row.Parts = uint64(len(s.Parts))
		}
		rows = append(rows, row)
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
