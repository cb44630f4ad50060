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

// verifier is what the controller remembers between passes.
type verifier struct {
	checked time.Time
	damage  int // how many shards had a note then
}

func (s *Scrubber) updateMetrics(ctx context.Context) error {
	_, result, err := s.opts.Catalog.Snapshots().Checked(ctx)
	if err == nil {
		s.verified.Set(float64(result.Created / 1e6))
		s.failing.Set(float64(min(len(result.Failure), 1)))
	}
	return err
}

// checkCluster is the controller's pass. It verifies one snapshot, whose result causes the next pass.
func (s *Scrubber) checkCluster(ctx context.Context) error {
	ctx, cancel := tiering.WithStallTimeout(ctx, passTimeout)
	defer cancel()
	if elected, err := s.opts.Elected(ctx); err != nil || !elected {
		return err
	}
	cat := s.opts.Catalog
	all, _, snapshotsErr := cat.Snapshots().Checked(ctx)
	last, lastErr := cat.Snapshots().Verified(ctx)
	failed, failedErr := cat.Snapshots().Failed(ctx)
	notes, notesErr := cat.Damage().Objects(ctx)
	shards, shardsErr := cat.Damage().Shards(ctx)
	err := cmp.Or(snapshotsErr, lastErr, failedErr, notesErr, shardsErr, planner.DeleteDiscarded(ctx, cat, s.opts.Store.Ownership().Generation()))
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(row catalog.CheckedSnapshot) bool { return row.State != catalog.SnapshotKept })
	var kept []catalog.SnapshotRow
	for _, row := range all {
		kept = append(kept, row.SnapshotRow)
	}
	notes = slices.DeleteFunc(notes, func(d catalog.Damage) bool { return repack.Handles(d.Object) })
	retry := time.Since(s.checked) >= retryIntervals*s.opts.Interval || len(shards) == 0 && s.damage > 0
	s.damage = len(shards)
	next := nextToVerify(all, last, retry)
	newest := next >= 0 && next == len(all)-1
	if newest || slices.ContainsFunc(notes, func(d catalog.Damage) bool { return retry || d.State != catalog.DamageLost || !keeps(kept, d) }) {
		if err := s.mendObjects(ctx, kept, notes); err != nil {
			return err
		}
		s.checked = time.Now()
	}
	if next >= 0 {
		err = s.verify(ctx, kept[next], newShare(all, next, last))
	}
	if len(failed) > 0 { // Only a failed snapshot leaves an orphan, but it may do so much later.
		err = errors.Join(err, s.opts.Snapshots.RemoveOrphans(ctx))
	}
	return err
}

// nextToVerify returns the index of the newest snapshot without a result, or -1. The newest of all is verified again
// if it has failed and a retry is due, or if a later one has failed and was deleted, since the two may share the damage.
func nextToVerify(kept []catalog.CheckedSnapshot, last catalog.Verified, retry bool) int {
	for i, row := range slices.Backward(kept) {
		again := row.Loss != "" && retry || last.Failure != "" && last.Checked.Compare(row.ID) > 0
		if !row.Checked || again && i == len(kept)-1 {
			return i
		}
	}
	return -1
}

// keeps reports whether the cluster still needs the object of a note.
func keeps(kept []catalog.SnapshotRow, d catalog.Damage) bool {
	_, tombstones := tiering.ParseTombstoneFile(d.Object)
	return tombstones || slices.ContainsFunc(kept, func(row catalog.SnapshotRow) bool { return snapshot.Folder(row.ID) == d.Object })
}

// verify plans a restore of a snapshot, reads a share of its records, and records the result.
func (s *Scrubber) verify(ctx context.Context, row catalog.SnapshotRow, due *share) error {
	cat, loss := s.opts.Catalog, ""
	losses, err := s.plan(ctx, planner.Options{Snapshot: row.ID.Key(), Pieces: due.offer})
	if now, listErr := cat.Snapshots().List(ctx); !slices.Contains(now, row) {
		return listErr
	}
	switch {
	case errors.Is(err, meta.ErrCorrupt), errors.Is(err, meta.ErrNotFound):
		loss = err.Error()
	case err != nil:
		return err
	case len(losses) > 0:
		loss = fmt.Sprintf("%s (1 of %d losses)", losses[0], len(losses))
	}
	s.readShare(ctx, due)
	if noted, err := cat.Snapshots().NoteChecked(ctx, row, loss); err != nil || !noted {
		return err
	}
	_, result, err := cat.Snapshots().Checked(ctx)
	if err != nil {
		return err
	}
	if loss != "" && result.Checked == row.ID {
		s.opts.Logger.Error("alarm: a restore of the newest snapshot would lose data", "snapshot", row.ID.String(), "loss", loss)
	} else if loss != "" {
		s.opts.Logger.Warn("a restore of an earlier snapshot would lose data", "snapshot", row.ID.String(), "loss", loss)
	}
	return cat.Snapshots().SetVerified(ctx, result)
}

// plan returns the losses of a restore, and has the shards and packs that it doubts examined.
func (s *Scrubber) plan(ctx context.Context, o planner.Options) ([]tiering.Loss, error) {
	o.Goal, o.AcceptLoss, o.Scratch = planner.ToScrub, true, s.opts.Scratch
	p, err := planner.Read(ctx, s.opts.Store, o)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	for _, note := range p.Suspects {
		if err := s.opts.Catalog.Damage().Note(ctx, note); err != nil {
			return nil, err
		}
	}
	if packs := p.Packs; packs != nil && packs.Damaged() && o.Snapshot != "" {
		note := catalog.Damage{Object: pack.RootFolder, State: catalog.DamageSuspected}
		err = errors.Join(s.opts.Catalog.Damage().Note(ctx, note), s.opts.Catalog.Packs().RequestRound(ctx))
	}
	if err == nil && p.Changing && len(p.Losses) == 0 {
		err = meta.Errorf(meta.ErrUnavailable, "objects were replaced faster than they could be verified")
	}
	return p.Losses, err
}
