package restore

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/varve-io/varve/tiering"
)

// copyAttempts is how often a copy starts because the old cluster has rewritten its packs.
// Each attempt keeps what the earlier ones have copied.
const copyAttempts = 5

// copyObjects copies what is to be restored into the new cluster's bucket, and returns the plan
// for that bucket.
func (r *restorer) copyObjects(ctx context.Context, generation uint32) (plan *Plan, err error) {
	for range copyAttempts {
		if plan, err = r.copyOnce(ctx, generation); !errors.Is(err, tiering.ErrPacksMoved) {
			break
		}
	}
	if err != nil || plan.Archive.Packs != nil {
		return plan, err // Until the copied packs have a root, only this plan knows them.
	}
	return r.plan(ctx, r.target.Store, generation)
}

func (r *restorer) copyOnce(ctx context.Context, generation uint32) (*Plan, error) {
	plan, err := r.plan(ctx, r.source, generation)
	if err == nil {
		err = r.checkLosses(plan)
	}
	if err != nil {
		return nil, err
	}
	total, progress := plan.Bytes(), func(int64) {}
	if r.Copying != nil {
		var end func()
		progress, end = r.Copying(plan, total)
		defer end()
	}
	var done atomic.Int64
	c := tiering.Copying{Past: plan.Archive, Snapshot: plan.Snapshot, Copied: func(n int64) { progress(min(done.Add(n), total)) }}
	// Slices go first, because even a snapshot does not keep them in their place.
	if past := plan.Archive; past.Packs != nil {
		copied, losses, err := r.source.CopySlices(ctx, r.target.Store, c)
		if err != nil {
			return nil, err
		}
		past.Packs, past.Losses = copied, append(past.Losses, losses...)
	}
	return plan, r.source.Copy(ctx, r.target.Store, c)
}
