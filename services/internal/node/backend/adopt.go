package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/recovery/outdated"
	"github.com/varve-io/varve/tiering/pack"
)

// adopt makes a bucket without a claim this cluster's. The claim is written last, so that a start
// which ends earlier is repeated with the same code.
func (c *claim) adopt(ctx context.Context, cat *catalog.Catalog) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if err := c.compare(ctx); err != nil && !errors.Is(err, outdated.ErrBucket) {
		return err
	}
	if err := c.continueIn(ctx, cat); err != nil {
		return err
	}
	return c.write(ctx)
}

// adoptOutdated makes an outdated copy the cluster's bucket if --adopt-bucket has the right code. Otherwise it
// returns the refusal with that code.
func (c *claim) adoptOutdated(ctx context.Context, state catalog.BucketState, refusal error) error {
	code := adoptionCode(c.bucket.Location(), c.cluster, state)
	if c.opts.Config.AdoptBucket != code {
		return fmt.Errorf("%w. Only if the missing objects are lost for good, start once with --adopt-bucket %s; "+
			"archived records that are not in this bucket then stay unreadable", refusal, code)
	}
	c.bucket.alarms.Inc()
	c.opts.Logger.Error("alarm: adopting an outdated copy of the bucket; archived records that it does not hold cannot be read", "objects", c.bucket.Location())
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if err := c.continueIn(ctx, c.catalog); err != nil {
		return fmt.Errorf("adopting bucket %s: %w", c.bucket.Location(), err)
	}
	return nil
}

// continueIn writes what an adopted bucket needs, so that the other brokers and later starts accept it.
func (c *claim) continueIn(ctx context.Context, cat *catalog.Catalog) error {
	c.bucket.Admit()
	err := c.adoptPacks(ctx, cat)
	for errors.Is(err, meta.ErrConflict) && ctx.Err() == nil { // Other brokers may be adopting it too.
		time.Sleep(startPoll)
		err = c.adoptPacks(ctx, cat)
	}
	if err != nil {
		return err
	}
	if err := outdated.AcceptBucket(ctx, cat, c.store); err != nil {
		return err
	}
	c.uses.accept()
	return nil
}

// adoptPacks gives the bucket of a cluster that has written packs a root and its level marker. The
// marker is lost with the claim, and without it a repair would give up the records in packs.
func (c *claim) adoptPacks(ctx context.Context, cat *catalog.Catalog) error {
	state, err := cat.Packs().State(ctx)
	if err != nil {
		return err
	}
	roots, err := c.store.PackIndex().ListRoots(ctx)
	if err != nil {
		return err
	}
	// The first root is published before the catalog names it.
	if state.Root.IsZero() && !slices.ContainsFunc(roots, func(id pack.RootID) bool { return id.Generation == c.cluster.Generation }) {
		return nil
	}
	if len(roots) == 0 {
		if err := c.replaceLostRoot(ctx, cat, state); err != nil {
			return err
		}
	}
	return c.store.Ownership().PutMarker(ctx)
}

// replaceLostRoot commits an empty successor of the catalog's root, unless the bucket has any
// remains of an index. Those belong to a root that can be put back or that is later than the
// catalog's, and the compactor halts in both cases.
//
// Uploaded packs are no such remains: brokers upload until they notice that the claim is gone. The
// next round indexes them. The numbers of the roots continue, so a root that is put back afterwards
// is not taken for the newest.
func (c *claim) replaceLostRoot(ctx context.Context, cat *catalog.Catalog, state catalog.PackState) error {
	refs, err := c.store.PackIndex().ListPacks(ctx, pack.Folder)
	if err != nil || slices.ContainsFunc(refs, func(r pack.Ref) bool { return r.Key.Kind == pack.Part || r.Key.Kind == pack.Rewritten }) {
		return err
	}
	lost := state.Root
	for _, number := range []uint64{lost.Number, lost.Number + 1} { // The listing may be stale.
		if found, err := c.store.PackIndex().HasRoot(ctx, pack.RootID{Generation: lost.Generation, Number: number}); found || err != nil {
			return err
		}
	}
	draft, err := c.store.PackIndex().NewKey(pack.Draft, lost.Number+1)
	if err != nil {
		return err
	}
	root := &pack.Root{Generation: draft.Generation, Number: draft.Number, ID: draft.ID, Time: meta.MicrosOf(time.Now())}
	if err := c.store.PackIndex().PutDraft(ctx, root); err != nil {
		return err
	}
	named, err := cat.Packs().CommitRoot(ctx, state, draft.String())
	if err != nil {
		return err
	}
	c.opts.Logger.Warn("the index of the packs is lost: starting an empty one", "root", root.Published().String())
	return c.store.PackIndex().PublishRoot(ctx, root, func(ctx context.Context) error {
		now, err := cat.Packs().Root(ctx)
		if err == nil && now != named {
			err = meta.Errorf(meta.ErrConflict, "another broker has committed a root")
		}
		return err
	})
}
