package restore

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/run"
	"github.com/varve-io/varve/tiering"
)

// claim makes the new cluster the owner of its bucket, and waits until no delete of the previous
// owner can still arrive.
func (r *restorer) claim(ctx context.Context, cluster catalog.Cluster) error {
	t := r.target
	claimed, err := t.Store.Claim(ctx, tiering.ClaimOptions{Level: cluster.Level, Takeover: !r.Copy, Least: cluster.Generation})
	if err != nil {
		return err
	}
	if claimed.Generation != cluster.Generation {
		return meta.Errorf(meta.ErrForeign, "another cluster claimed %s while this restore was interrupted: start again with an empty data directory", t.Bucket.Location())
	}
	t.Bucket.Admit()
	if err := t.Catalog.NoteClaimed(ctx, t.Bucket.Location()); err != nil || claimed.Wait <= 0 {
		return err
	}
	r.Logger.Info("the bucket is claimed; waiting for deletes that the previous cluster may have started", "wait", claimed.Wait)
	began := time.Now()
	r.planEarly(ctx)
	run.Sleep(ctx, claimed.Wait-time.Since(began))
	return context.Cause(ctx)
}
