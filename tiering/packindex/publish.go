package packindex

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// Prepare must succeed before a pack is uploaded. It publishes an empty first root if the
// generation has none, and then stores the level marker. Any number of brokers may do so at once.
// It needs no catalog, and sends no request once the marker is known.
func (x *Index) Prepare(ctx context.Context) error {
	if x.claim.HasPacks() {
		return nil
	}
	generation := x.claim.Generation()
	if generation == 0 {
		return meta.Errorf(meta.ErrForeign, "bucket %s is not claimed by this store", x.bucket.Location())
	}
	roots, err := x.ListRoots(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(roots, func(id pack.RootID) bool { return id.Generation == generation }) {
		// No root is deleted while the marker is absent.
		err = x.PublishRoot(ctx, &pack.Root{Generation: generation, Number: 1}, func(ctx context.Context) error {
			marked, err := x.claim.FindMarker(ctx, generation)
			if marked {
				return errMarked
			}
			return err
		})
		// A conflict says that a restore has published the first root.
		if err != nil && !errors.Is(err, errMarked) && !errors.Is(err, meta.ErrConflict) {
			return err
		}
	}
	return x.claim.PutMarker(ctx)
}

var errMarked = errors.New("the generation has its level marker")

// RootGrace is how long after a root was published the objects that it replaces must stay: for the
// readers on other brokers, and for a [Index.PublishRoot] of an earlier root that is still running.
func (x *Index) RootGrace() time.Duration { return max(x.opt.Grace, x.opt.DeleteWindow) }

// PublishRoot is [Index.PutRoot] after current has confirmed that no later root exists. Both must
// finish within the [Index.RootGrace], so that a broker which was paused in between cannot bring
// back a root that has been deleted with its packs.
func (x *Index) PublishRoot(ctx context.Context, root *pack.Root, current func(context.Context) error) error {
	err := x.whileCurrent(ctx, current, func(ctx context.Context) error { return x.PutRoot(ctx, root) })
	if err == nil {
		x.forgetIndexed(root)
	}
	return err
}

// RepairRoot is [Index.PublishRoot] for a root whose published copy is damaged. It replaces the copy.
func (x *Index) RepairRoot(ctx context.Context, root *pack.Root, current func(context.Context) error) error {
	data, err := root.Encode()
	if err != nil {
		return err
	}
	return x.whileCurrent(ctx, current, func(ctx context.Context) error {
		_, err := x.bucket.Put(ctx, root.Published().String(), bucket.Bytes(data), bucket.PutOptions{})
		return err
	})
}

func (x *Index) whileCurrent(ctx context.Context, current, put func(context.Context) error) error {
	began, window := x.opt.Now(), max(x.opt.Grace/2, x.opt.DeleteWindow)
	ctx, cancel := context.WithTimeout(ctx, window)
	defer cancel()
	if err := current(ctx); err != nil {
		return err
	}
	// The monotonic clock stands still while the machine sleeps, and the wall clock may be set back.
	now := x.opt.Now()
	if max(now.Sub(began), now.Round(0).Sub(began.Round(0))) >= window {
		return meta.Errorf(meta.ErrUnavailable, "the check before the publication of a root took longer than %s", window)
	}
	return put(ctx)
}

// WaitingPacks counts the uploaded packs that the newest published root has not indexed.
func (x *Index) WaitingPacks(ctx context.Context) (int, error) {
	v, err := x.FreshView(ctx)
	if err != nil {
		return 0, err
	}
	return len(v.uploads), nil
}
