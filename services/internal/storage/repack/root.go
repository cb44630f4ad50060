package repack

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// haltError is a failure that persists until an operator acts.
type haltError struct{ error }

func halt(format string, args ...any) error { return haltError{fmt.Errorf(format, args...)} }

func (e haltError) Unwrap() error { return e.error }

// errOvertaken says that another compactor has committed a root.
var errOvertaken = meta.Errorf(meta.ErrConflict, "another broker has committed a root")

var errRootLost = errors.New("is missing or damaged")

const staleCatalog = "the catalog is older than the bucket, as it is after a backup of it was put back: start the current catalog again, or create a new cluster with `varve restore`"

// openRoot makes the catalog's root the compactor's own, and sees to it that it is published.
func (c *Compactor) openRoot(ctx context.Context, named catalog.PackRoot) error {
	root, err := c.loadRoot(ctx, named)
	if errors.As(err, new(haltError)) {
		// Another compactor's progress looks the same as a catalog from a backup.
		if moved := c.stillNamed(named)(ctx); moved != nil {
			err = moved
		}
	}
	if err != nil || named != c.named {
		c.deletes = deletes{} // They were due under a root that is no longer known to be the newest.
	}
	if err != nil {
		return err
	}
	c.named, c.root = named, root
	return nil
}

// ensureRoot reads the compactor's root from the bucket, and publishes it again if it is missing or damaged.
func (c *Compactor) ensureRoot(ctx context.Context) error {
	_, err := c.loadRoot(ctx, c.named)
	if err != nil {
		c.settled = settled{} // The next round must not be skipped, because it rebuilds a lost root.
		return cmp.Or(c.stillNamed(c.named)(ctx), err)
	}
	return nil
}

func (c *Compactor) loadRoot(ctx context.Context, named catalog.PackRoot) (*pack.Root, error) {
	store, id := c.opts.Store, pack.RootID{Generation: named.Generation, Number: named.Number}
	if id.Generation != store.Ownership().Generation() {
		return nil, halt("the catalog names root %s, but this cluster has generation %d", id, store.Ownership().Generation())
	}
	// Roots are deleted oldest first. So this one is the newest if its successor is absent and it
	// is itself present after that.
	next := pack.RootID{Generation: id.Generation, Number: id.Number + 1}
	if ahead, err := store.PackIndex().HasRoot(ctx, next); err != nil {
		return nil, err
	} else if ahead {
		return nil, halt("the catalog names root %s, but the bucket has %s: %s", id, next, staleCatalog)
	}
	root, damage := store.PackIndex().LoadRoot(ctx, id)
	switch {
	case damage == nil && named.Upload != "" && root.Draft().String() != named.Upload:
		return nil, halt("the catalog names %s, but the bucket has published %s as %s: %s", named.Upload, root.Draft(), id, staleCatalog)
	case !lost(damage):
		return root, damage
	}
	// Drafts are deleted before the published roots, so one that exists has no published successor.
	draft, err := pack.ParseKey(named.Upload)
	if err == nil {
		if root, err = store.PackIndex().LoadDraft(ctx, draft); err != nil && !lost(err) {
			return nil, err
		}
	}
	switch {
	case err != nil || root.Published() != id:
		return nil, halt("root %s, which the catalog names, %w; if the bucket has later ones, %s: %w", id, errRootLost, staleCatalog, damage)
	case errors.Is(damage, meta.ErrCorrupt):
		c.report.repaired(id.String(), damage)
		return root, store.PackIndex().RepairRoot(ctx, root, c.stillNamed(named))
	}
	return root, store.PackIndex().PublishRoot(ctx, root, c.stillNamed(named))
}

// commitRoot stores, commits and publishes the successor of the compactor's root.
func (c *Compactor) commitRoot(ctx context.Context, state catalog.PackState, next *pack.Root) error {
	if err := c.opts.Store.PackIndex().PutDraft(ctx, next); err != nil {
		return err
	}
	named, err := c.opts.Catalog.Packs().CommitRoot(ctx, state, next.Draft().String())
	if err != nil {
		return err
	}
	if err := c.opts.Store.PackIndex().PublishRoot(ctx, next, c.stillNamed(named)); err != nil {
		return err
	}
	c.named, c.root = named, next
	c.deletes.retain(next)
	return nil
}

// stillNamed returns a check that the catalog names the given root.
func (c *Compactor) stillNamed(named catalog.PackRoot) func(context.Context) error {
	return func(ctx context.Context) error {
		now, err := c.opts.Catalog.Packs().Root(ctx)
		if err == nil && now != named {
			err = errOvertaken
		}
		return err
	}
}

// lost reports whether an error says that an object is missing or damaged.
func lost(err error) bool {
	return errors.Is(err, bucket.ErrNotExist) || errors.Is(err, meta.ErrCorrupt)
}
