package restore

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/run"
	"github.com/varve-io/varve/tiering"
)

// The tests are in an external package, because nodetest imports this one. These steps let them
// examine a bucket whose listings are too incomplete for a whole restore.

// PlanFor returns the plan that a cluster with the given first lineage would accept.
func PlanFor(ctx context.Context, store *tiering.Store, lineage meta.Lineage) (*Plan, error) {
	var r restorer
	r.planning.Lineage = lineage
	return r.plan(ctx, store)
}

// UsedGeneration returns the highest generation that a restore finds in a bucket before it claims it.
func UsedGeneration(ctx context.Context, store *tiering.Store) (uint32, error) {
	r := restorer{Options: Options{Config: new(run.Config)}}
	err := r.checkSource(ctx, store, "test")
	return r.used, err
}
