package restore

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/backend"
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
	t.Store, err = t.NewStore(cluster.ID)
	return cluster, err
}

// createCluster chooses the new cluster's id, generation and format level, and writes them into
// the empty catalog.
func (r *restorer) createCluster(ctx context.Context) error {
	want := catalog.Cluster{ID: randomClusterID(), Restoring: true}
	store, err := r.target.NewStore(want.ID)
	if err != nil {
		return err
	}
	want.Generation, err = store.NextGeneration(ctx, !r.Copy)
	want.Generation = max(want.Generation, r.used+1)
	if err == nil {
		want.Level, err = formatLevel(ctx, r.source, backend.Features(r.Config))
	}
	if r.Copy && err == nil {
		var least uint32 // The copied lineages must be lower than the new cluster's.
		least, err = r.source.NextGeneration(ctx, true)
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

// formatLevel returns the old cluster's format level, which the new one keeps. It fails if this
// program could not have been a broker of the old cluster.
func formatLevel(ctx context.Context, from *tiering.Store, known map[string]uint16) (uint16, error) {
	level, features, err := from.Needs(ctx)
	if err != nil {
		return 0, err
	}
	if most := catalog.Most(known); level > most {
		return 0, meta.Errorf(meta.ErrFormatLevel, "the bucket has format level %d, but this program supports levels up to %d: restore with a later release", level, most)
	}
	for _, name := range features {
		if _, ok := known[name]; !ok {
			return 0, meta.Errorf(meta.ErrFormatLevel, "the old cluster had finalized feature %s, which this program does not implement: restore with a release that does", name)
		}
	}
	return max(level, 1), nil
}

// fillCatalog writes the rows of a plan and marks the cluster as restored.
func (r *restorer) fillCatalog(ctx context.Context, plan *Plan) error {
	cat := r.target.Catalog
	if err := cat.RaiseFloor(ctx, plan.Archive.Floor); err != nil {
		return err
	}
	if err := plan.rows(ctx, r.includes, func(e catalog.Export) error { return cat.Import(ctx, e) }); err != nil {
		return err
	}
	if err := r.importSnapshots(ctx, plan); err != nil {
		return err
	}
	if err := cat.PurgeAgain(ctx, plan.Archive.Deleted); err != nil {
		return err
	}
	if err := cat.RestoreFeatures(ctx, catalog.KnownFeatures()); err != nil {
		return err
	}
	if err := r.publishCuts(ctx, plan); err != nil {
		return err
	}
	return cat.Restored(ctx)
}
