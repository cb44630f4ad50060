package scrub

import (
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/storage/repack"
	"github.com/varve-io/varve/services/internal/storage/tombstone"
	"github.com/varve-io/varve/tiering"
)

// mendObjects checks the objects that belong to the whole cluster, writes the damaged ones again, and
// answers the given notes.
func (s *Scrubber) mendObjects(ctx context.Context, kept []catalog.SnapshotRow, notes []catalog.Damage) error {
	cat, mender := s.opts.Catalog, s.opts.Store.Mender()
	open := map[string]catalog.Damage{}
	for _, d := range notes {
		open[d.Object] = d
	}
	if err := mender.Claims(ctx); err != nil {
		return err
	}
	_, survey := open[repack.SurveyKey]
	err := errors.Join(s.mendTombstones(ctx, open, survey), s.mendJournal(ctx), s.mendSnapshots(ctx, kept, open))
	if err == nil && survey {
		var o planner.Options
		if o.Expected, err = s.opts.Snapshots.Marks(ctx); err == nil {
			_, err = s.plan(ctx, o)
		}
	}
	for _, d := range open {
		if err == nil {
			err = cat.Damage().Clear(ctx, d)
		}
	}
	return err
}

// mendTombstones keeps a note for each lost file of tombstones, and removes those notes from open.
func (s *Scrubber) mendTombstones(ctx context.Context, open map[string]catalog.Damage, thorough bool) error {
	lost, err := tombstone.Mend(ctx, s.opts.Catalog, s.opts.Store, thorough, func(f tiering.TombstoneFile) bool { return open[f.String()].Object != "" })
	for i := 0; i < len(lost) && err == nil; i++ {
		key := lost[i].String()
		switch note := open[key]; note.State {
		case catalog.DamageGivenUp:
			err = tombstone.GiveUp(ctx, s.opts.Store, lost[i])
		case catalog.DamageLost:
			delete(open, key)
		default:
			note.Object, note.State, note.Why = key, catalog.DamageLost, lost[i].Loss()
			err = s.opts.Catalog.Damage().Note(ctx, note)
		}
	}
	return err
}

// mendJournal writes a checkpoint unless the journal is sound and as new as the catalog says.
func (s *Scrubber) mendJournal(ctx context.Context) error {
	cat, store := s.opts.Catalog, s.opts.Store
	head, _, err := cat.Journal().Head(ctx)
	if err != nil || head.Checkpoint == 0 {
		return err
	}
	j, err := journal.Verify(ctx, journal.In(store.Bucket()), store.Ownership().Generation()+1)
	if err != nil {
		return err
	}
	intact := j.Doubt == "" && !j.Single && len(j.Damaged) == 0
	current := j.Generation == store.Ownership().Generation() && j.Revision >= head.Revision
	if intact && current {
		return nil
	}
	return journal.Checkpoint(ctx, cat, store)
}

// mendSnapshots keeps a note for each snapshot that has lost an object, and removes those notes from open.
func (s *Scrubber) mendSnapshots(ctx context.Context, kept []catalog.SnapshotRow, open map[string]catalog.Damage) error {
	fresh := tiering.NewSalvager(s.opts.Store)
	defer fresh.Close()
	for _, row := range kept {
		err := s.opts.Snapshots.Check(ctx, fresh.Store(), row)
		if damage, lost := errors.AsType[*tiering.DamagedError](err); lost {
			switch note := open[damage.Key]; note.State {
			case catalog.DamageGivenUp:
				err = s.opts.Snapshots.Drop(ctx, row)
			case catalog.DamageLost:
				err = nil
				delete(open, damage.Key)
			default:
				note.Object, note.State = damage.Key, catalog.DamageLost
				note.Why = fmt.Sprintf("snapshot %s cannot be restored, and stops garbage collection: %v", row.ID, damage.Err)
				err = s.opts.Catalog.Damage().Note(ctx, note)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
