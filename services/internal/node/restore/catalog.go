package restore

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/recovery/planner"
	"github.com/varve-io/varve/tiering"
)

// openTarget opens the new cluster's catalog and bucket. It writes a cluster in the state
// "restoring" into an empty catalog, or finds the one that an interrupted restore left.
func (r *restorer) openTarget(ctx context.Context) (cluster catalog.Cluster, err error) {
	t := r.target
	if t.HasLog() {
		return cluster, meta.Errorf(meta.ErrExists, "data directory %s already holds a broker's log, which a new cluster cannot use: restore into an empty data directory", r.Config.Data)
	}
	if err := t.OpenKV(ctx); err != nil {
		return cluster, err
	}
	if err := t.OpenBucket(ctx); err != nil {
		return cluster, err
	}
	if t.Catalog, err = t.OpenCatalog(ctx); errors.Is(err, meta.ErrNotFound) {
		if err = r.createCluster(ctx); err == nil {
			t.Catalog, err = t.OpenCatalog(ctx)
		}
	}
	if err != nil {
		return cluster, err
	}
	if cluster, err = t.Catalog.Cluster(ctx); err != nil {
		return cluster, err
	}
	if !cluster.Restoring {
		return cluster, meta.Errorf(meta.ErrExists, "the catalog already belongs to cluster %s: a restore makes a new cluster, so it needs an empty data directory", cluster.ID)
	}
	if len(t.Catalog.Baseline().Missing()) > 0 { // Its rows may have lineages that this release would not choose.
		return cluster, meta.Errorf(meta.ErrExists, "an earlier release has begun a restore into this catalog: start again with an empty data directory")
	}
	t.Store, err = t.NewStore(cluster.ID)
	return cluster, err
}

// createCluster chooses the new cluster's id, generation and format level, and writes them into
// the empty catalog. The level is the bucket's, and at least [catalog.BaselineLevel].
func (r *restorer) createCluster(ctx context.Context) error {
	want := catalog.Cluster{ID: randomClusterID(), Level: r.level, Restoring: true}
	store, err := r.target.NewStore(want.ID)
	if err != nil {
		return err
	}
	want.Generation, err = store.Ownership().NextGeneration(ctx, !r.Copy)
	want.Generation = max(want.Generation, r.used+1)
	if r.Copy && err == nil {
		var least uint32 // The copied lineages must be lower than the new cluster's.
		least, err = r.source.Ownership().NextGeneration(ctx, true)
		want.Generation = max(want.Generation, least)
	}
	if err = errors.Join(err, store.Close()); err != nil {
		return err
	}
	_, err = catalog.Initialize(ctx, r.target.KV, want)
	return err
}

func randomClusterID() (id meta.ClusterID) {
	_, _ = rand.Read(id[:]) // It never fails.
	return id
}

// fillCatalog writes the rows of a plan, and then records in the bucket what it has decided.
func (r *restorer) fillCatalog(ctx context.Context, plan *Plan, copied *planner.Copied) error {
	cat, store := r.target.Catalog, r.target.Store
	for _, step := range []func() error{
		func() error { return plan.Import(ctx, cat) },
		func() error { return r.importRemains(ctx, plan) },
		func() error { return plan.NoteSteps(ctx, cat) },
		func() error { return cat.Restore().NoteWrites(ctx) },
		func() error { return plan.Rewrite(ctx, store, copied) },
		func() error { return r.publishCuts(ctx, plan, copied) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return journal.Checkpoint(ctx, cat, store)
}

// importRemains tells the catalog what else its bucket holds. A new bucket holds nothing else, and no other
// cluster has written to it.
func (r *restorer) importRemains(ctx context.Context, plan *Plan) error {
	cat := r.target.Catalog
	if r.Copy {
		return cat.Restore().Inherit(ctx)
	}
	snapshots, err := plan.SnapshotRows(ctx)
	if err != nil {
		return err
	}
	return cat.Snapshots().Import(ctx, snapshots)
}

// publishCuts gives the new generation its first root, if the old cluster had shared objects.
func (r *restorer) publishCuts(ctx context.Context, plan *Plan, copied *planner.Copied) error {
	if plan.Packs == nil {
		return nil
	}
	t := r.target
	if err := plan.PublishCuts(ctx, t.Store, copied); err != nil {
		return err
	}
	return t.Catalog.Packs().InitRoot(ctx, t.Store.Ownership().Generation(), tiering.FirstRoot)
}
