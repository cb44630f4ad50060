package health

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/storage/archive"
)

// KnownDamage lists the damaged shards, and then the objects that only an operator can give up.
func KnownDamage(ctx context.Context, cat *catalog.Catalog) ([]catalog.Damage, error) {
	shards, err := cat.Damage().Shards(ctx)
	if err != nil {
		return nil, err
	}
	objects, err := cat.Damage().Objects(ctx)
	return append(shards, slices.DeleteFunc(objects, func(d catalog.Damage) bool { return d.State != catalog.DamageLost })...), err
}

// surveyBucket adds what the catalog says about the bucket.
func (m *Monitor) surveyBucket(ctx context.Context, c *Cluster, e *evidence) error {
	cat := m.opts.Catalog
	damage, err := KnownDamage(ctx, cat)
	if err != nil {
		return err
	}
	e.damaged = map[meta.ShardID]string{}
	for _, d := range damage {
		if d.Object == "" {
			e.damaged[d.Shard] = d.Why + ": " + archive.DamageAdvice(d.Shard)
		} else {
			c.Problems = append(c.Problems, problem.New(problem.ObjectDamaged, "%s; put the object back, or give it up with `varve cluster repair`", d.Why))
		}
	}
	failed, err := cat.Snapshots().Failed(ctx)
	if err != nil {
		return err
	}
	for _, f := range failed {
		if f.Scheduled {
			c.Problems = append(c.Problems, problem.New(problem.SnapshotFailed,
				"scheduled snapshot %s failed: %s; remove the cause, and run `varve snapshot create`", f.ID, f.Why))
		}
	}
	if _, c.Verified, err = cat.Snapshots().Checked(ctx); c.Verified.Failure != "" {
		c.Problems = append(c.Problems, problem.New(problem.SnapshotDamaged,
			"a restore of snapshot %s would lose data: %s; run `varve cluster repair`, or `varve snapshot create` if that is done",
			c.Verified.Checked, c.Verified.Failure))
	}
	return err
}
