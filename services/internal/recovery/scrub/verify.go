package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/storage/repack"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/pack"
)

// retryIntervals is after how many intervals a snapshot that failed, or an object that is lost, is checked again.
const retryIntervals = 10

// planBytes is about the memory that the plan of a restore takes for each shard.
const planBytes = 6 << 10

// verifier is what the controller remembers between passes.
type verifier struct {
	checked time.Time
	damage  int             // how many shards had a note then
	skipped meta.SnapshotID // the last snapshot that was too large
}

// checkCluster is the controller's pass. Other brokers only update their metrics.
func (s *Scrubber) checkCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	cat := s.opts.Catalog
	result, err := cat.Verified(ctx)
	if err != nil {
		return err
	}
	s.verified.Set(float64(result.Created / 1e6))
	s.failing.Set(float64(min(len(result.Failure), 1)))
	if elected, err := s.opts.Elected(ctx); err != nil || !elected {
		return err
	}
	kept, snapshotsErr := cat.Snapshots(ctx)
	notes, notesErr := cat.DamagedObjects(ctx)
	shards, shardsErr := cat.DamagedShards(ctx)
	if err := cmp.Or(snapshotsErr, notesErr, shardsErr, planner.DeleteDiscarded(ctx, cat, s.opts.Store.Generation())); err != nil {
		return err
	}
	kept = slices.DeleteFunc(kept, func(row catalog.SnapshotRow) bool { return row.State != catalog.SnapshotKept })
	notes = slices.DeleteFunc(notes, func(d catalog.Damage) bool { return repack.Handles(d.Object) })
	var newest catalog.SnapshotRow
	if len(kept) > 0 {
		newest = kept[len(kept)-1]
	}
	retry := time.Since(s.checked) >= retryIntervals*s.opts.Interval || len(shards) == 0 && s.damage > 0
	s.damage = len(shards)
	// An earlier snapshot becomes the newest when a later one is deleted, as after each backup copy.
	verify := newest.ID.Compare(result.Checked) > 0 || result.Failure != "" && (retry || newest.ID != result.Checked)
	verify = verify && s.fits(newest)
	if !verify && !slices.ContainsFunc(notes, func(d catalog.Damage) bool { return retry || d.State != catalog.DamageLost || !keeps(kept, d) }) {
		return nil
	}
	if err := s.mendObjects(ctx, kept, notes); err != nil {
		return err
	}
	s.checked = time.Now()
	if !verify {
		return nil
	}
	return s.verify(ctx, newest, result)
}

// fits reports whether a snapshot can be verified within the memory limit, and warns once if not.
func (s *Scrubber) fits(row catalog.SnapshotRow) bool {
	need := 2 * int64(row.Shards) * planBytes
	if s.opts.Memory == 0 || need <= s.opts.Memory {
		return true
	}
	if s.skipped != row.ID {
		s.skipped = row.ID
		s.opts.Logger.Warn("the snapshot has too many shards to be verified: raise the memory limit, or run `varve backup verify` on another machine",
			"snapshot", row.ID.String(), "shards", row.Shards, "limit needed", fmt.Sprintf("%dMiB", need>>20+1))
	}
	return false
}

func keeps(kept []catalog.SnapshotRow, d catalog.Damage) bool {
	return slices.ContainsFunc(kept, func(row catalog.SnapshotRow) bool { return snapshot.Folder(row.ID) == d.Object })
}

// verify plans a restore of a snapshot, which may be zero, and records the result.
func (s *Scrubber) verify(ctx context.Context, row catalog.SnapshotRow, result catalog.Verified) error {
	result.Checked, result.Failure = row.ID, ""
	if row.State == "" {
		return s.opts.Catalog.SetVerified(ctx, result)
	}
	losses, err := s.plan(ctx, planner.Options{Snapshot: row.ID.Key()})
	now, listErr := s.opts.Catalog.Snapshots(ctx)
	if !slices.ContainsFunc(now, func(r catalog.SnapshotRow) bool { return r.ID == row.ID && r.State == catalog.SnapshotKept }) {
		return listErr
	}
	switch {
	case errors.Is(err, meta.ErrCorrupt), errors.Is(err, meta.ErrNotFound):
		result.Failure = err.Error()
	case err != nil:
		return err
	case len(losses) > 0:
		result.Failure = fmt.Sprintf("%s (1 of %d losses)", losses[0], len(losses))
	case row.Missing > 0: // It may lack records, so an earlier one stays the last verified.
	case row.Created > result.Created || row.ID.Compare(result.Snapshot) > 0:
		result.Snapshot, result.Created = row.ID, row.Created
	}
	if result.Failure != "" {
		s.opts.Logger.Error("alarm: a restore of the newest snapshot would lose data", "snapshot", row.ID.String(), "loss", result.Failure)
	}
	return s.opts.Catalog.SetVerified(ctx, result)
}

// plan returns the losses of a restore, and has the shards and packs that it doubts examined.
func (s *Scrubber) plan(ctx context.Context, o planner.Options) ([]tiering.Loss, error) {
	o.Goal, o.AcceptLoss = planner.ToScrub, true
	p, err := planner.Read(ctx, s.opts.Store, o)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	for _, note := range p.Suspects {
		if err := s.opts.Catalog.NoteDamage(ctx, note); err != nil {
			return nil, err
		}
	}
	if packs := p.Packs; packs != nil && packs.Damaged() && o.Snapshot != "" {
		note := catalog.Damage{Object: pack.RootFolder, State: catalog.DamageSuspected}
		err = errors.Join(s.opts.Catalog.NoteDamage(ctx, note), s.opts.Catalog.RequestPackRound(ctx))
	}
	return p.Losses, err
}
