package planner

import (
	"cmp"
	"context"
	"slices"

	"github.com/varve-io/varve/meta/catalog"
)

// NoteSteps records in the catalog what the plan leaves to the cluster and to its operator.
func (p *Plan) NoteSteps(ctx context.Context, cat *catalog.Catalog) error {
	if p.Expires {
		if err := cat.Restore().SetUnconfirmed(ctx, p.Unconfirmed); err != nil {
			return err
		}
	}
	return forEach(ctx, parallel, p.Damage, cat.Damage().Note)
}

// Steps returns what an operator still has to do after the restore that created a cluster, or after the
// recovery of its catalog.
func Steps(ctx context.Context, cat *catalog.Catalog) (steps []string, _ error) {
	cluster, err := cat.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	unconfirmed, settingsErr := cat.Restore().Unconfirmed(ctx)
	if cluster.Generation <= 1 {
		return confirmStep(unconfirmed), settingsErr
	}
	reserved, discarded, leftOutErr := cat.LeftOutStreams().Any(ctx)
	inherited, inheritErr := cat.Restore().Inherited(ctx)
	damage, damageErr := cat.Damage().Shards(ctx)
	tokens, tokensErr := cat.Tokens().List(ctx)
	if err := cmp.Or(settingsErr, leftOutErr, inheritErr, damageErr, tokensErr); err != nil {
		return nil, err
	}
	steps = append(steps, confirmStep(unconfirmed)...)
	if len(damage) > 0 && cluster.Restoring { // The status of a running cluster names each shard.
		steps = append(steps, "put the damaged objects back, or give up their records with `varve cluster repair --yes`")
	}
	if slices.ContainsFunc(tokens, func(t catalog.TokenRow) bool { return t.Disabled }) {
		steps = append(steps, "review the disabled tokens with `varve token list`, and enable or revoke them")
	}
	if reserved {
		steps = append(steps, "adopt or purge the streams that `varve left-out list` shows; their names are reserved until then")
	}
	if inherited.Generation() < cluster.Generation {
		step := "run `varve cluster inherit --yes` once the old cluster is gone for good; none of its objects is deleted until then, " +
			"so a backup export can still save the archived records that were not restored"
		if discarded {
			step += ", and discarded streams can still be adopted"
		}
		steps = append(steps, step)
	}
	return steps, nil
}

func confirmStep(unconfirmed string) []string {
	if unconfirmed == "" {
		return nil
	}
	return []string{"check the retention of streams and namespaces, and run `varve cluster confirm-settings --yes`; " +
		"nothing expires until then, because " + unconfirmed}
}
