package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/recovery/owner"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
)

// checkOwner finds out whether the old cluster has shut down, before anything is created. For a restore in place, it
// skips the generations that were taken back, and asks for confirmation if the bucket may be in use.
func (r *restorer) checkOwner(ctx context.Context) error {
	warning, err := r.ownerWarning(ctx)
	if err != nil {
		return err
	}
	r.shutDown = warning == ""
	if r.Copy || r.DryRun && r.Confirm == nil {
		return nil
	}
	withdrawn, err := owner.LastWithdrawn(ctx, r.source.Bucket())
	r.used = max(r.used, withdrawn)
	if err != nil {
		return err
	}
	if r.Confirm == nil || r.shutDown {
		return nil
	}
	return r.Confirm(warning)
}

// ownerWarning says whom a takeover of the bucket may harm, or returns "".
func (r *restorer) ownerWarning(ctx context.Context) (string, error) {
	const effect = "A restore takes the bucket over, after which that cluster cannot archive or start"
	b := r.source.Bucket()
	switch running, err := owner.ReadRunning(ctx, b); {
	case err != nil:
		return "", err
	case running.SeemsAlive():
		return fmt.Sprintf("the cluster that owns %s seems to be alive: a broker wrote its last heartbeat %s ago, and has not shut down. %s",
			b.Location(), unit.Duration(max(time.Second, time.Since(running.Last).Round(time.Second))), effect), nil
	case running.Brokers > 0:
		return fmt.Sprintf("the cluster that owns %s has not shut down: it has failed, or runs without access to the bucket. %s", b.Location(), effect), nil
	}
	claims, err := r.source.Ownership().Claims(ctx)
	if err != nil {
		return "", err
	}
	if len(claims) == 1 {
		for _, err := range b.List(ctx, planner.CopyFolder, "") {
			return fmt.Sprintf("%s is a backup copy. A restore takes it over, after which no backup can be copied there", b.Location()), err
		}
	}
	level, err := r.servedLevel(ctx, claims)
	if err != nil || owner.Recorded(level) {
		return "", err
	}
	r.belowHistory = true
	return fmt.Sprintf("at format level %d, %s cannot show whether its cluster is still running. %s", level, b.Location(), effect), nil
}

// servedLevel returns the format level of the last cluster that has run. A restore whose cluster has not started
// does not count: it raises the bucket to the baseline, but the brokers before it still wrote no heartbeats.
func (r *restorer) servedLevel(ctx context.Context, claims []tiering.Claim) (uint16, error) {
	b := r.source.Bucket()
	var firstUnused uint32
	for _, c := range slices.Backward(claims) {
		pending, err := owner.Notes{Bucket: b, Generation: c.Generation, Cluster: c.Cluster}.Pending(ctx)
		if err != nil {
			return 0, err
		}
		if !pending {
			break
		}
		firstUnused = c.Generation
	}
	if firstUnused == 0 {
		return r.level, nil
	}
	source, err := planner.ReadSource(ctx, r.source, firstUnused)
	if err != nil {
		return 0, err
	}
	level := max(catalog.Level, source.Journal.Cluster.Level)
	for _, s := range source.Snapshots {
		level = max(level, s.Level)
	}
	for _, c := range claims {
		if c.Generation < firstUnused {
			level = max(level, c.Level)
		}
	}
	return level, nil
}

// claim makes the new cluster the owner of its bucket, and waits until no delete of the previous
// owner can still arrive.
func (r *restorer) claim(ctx context.Context, cluster catalog.Cluster) error {
	t := r.target
	if !r.Copy && !r.planning.Resumed {
		if err := r.rehearse(ctx); err != nil {
			return err
		}
	}
	if !r.Copy {
		if err := t.Bucket.Guard(ctx, cluster); err != nil {
			return err
		}
	}
	overtaken := meta.Errorf(meta.ErrForeign, "another cluster claimed %s while this restore was interrupted: start again with an empty data directory", t.Bucket.Location())
	claims, err := t.Store.Ownership().Claims(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(claims, func(c tiering.Claim) bool { return c.Cluster != cluster.ID && c.Generation >= cluster.Generation }) {
		return overtaken // A new claim would take the bucket from that cluster.
	}
	claimed, err := t.Store.Ownership().Claim(ctx, tiering.ClaimOptions{Level: cluster.Level, Takeover: !r.Copy, Least: cluster.Generation})
	if err != nil {
		return err
	}
	if claimed.Generation != cluster.Generation {
		return overtaken
	}
	t.Bucket.Admit()
	if err := t.Catalog.BucketClaim().NoteWritten(ctx, t.Bucket.Location()); err != nil || claimed.Wait <= 0 {
		return err
	}
	r.Logger.Info("the bucket is claimed; waiting for deletes that the previous cluster may have started", "wait", claimed.Wait)
	job.Sleep(ctx, claimed.Wait)
	return context.Cause(ctx)
}
