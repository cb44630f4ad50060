package packindex

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/pack"
)

// headRequests is how many packs are asked for at once.
const headRequests = 16

// MissingPacks returns those of the packs that the bucket reports as not found when it is asked by key.
func (x *Index) MissingPacks(ctx context.Context, keys []pack.Key) ([]pack.Key, error) {
	gone := make([]pack.Key, len(keys))
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(headRequests)
	for i, key := range keys {
		requests.Go(func() error {
			_, err := x.bucket.Head(ctx, key.String())
			if missing(err) {
				gone[i], err = key, nil
			}
			return err
		})
	}
	err := requests.Wait()
	return slices.DeleteFunc(gone, pack.Key.IsZero), err
}

// CheckUploadsReadable fails if the view has left out a pack, which may hold any records.
func (x *Index) CheckUploadsReadable(ctx context.Context) error {
	if x.fixed != nil {
		return nil
	}
	for _, u := range x.current.Load().uploads {
		if u.failure.Load() == nil {
			continue
		}
		switch _, err := x.LoadDirectory(ctx, u.Ref); {
		case err == nil:
			u.failure.Store(nil)
			return meta.Errorf(meta.ErrUnavailable, "pack %s has just become readable: try again", u.Key)
		case !missing(err):
			return fmt.Errorf("pack %s may hold records that no other pack has; make it readable; only if it is damaged and has no sound copy, remove it: %w", u.Key, err)
		}
	}
	return nil
}

// RecoverDirectory returns the slices of a pack that can be found. Damage is nil if those are all.
func (x *Index) RecoverDirectory(ctx context.Context, ref pack.Ref) (entries []pack.Entry, damage, err error) {
	entries, damage = x.LoadDirectory(ctx, ref)
	switch {
	case missing(damage):
		return nil, damage, nil
	case !errors.Is(damage, meta.ErrCorrupt):
		return entries, nil, damage
	}
	entries, complete, err := x.ScanPack(ctx, ref)
	if complete {
		return entries, nil, nil
	}
	if missing(err) {
		damage = err
	}
	if missing(err) || errors.Is(err, meta.ErrCorrupt) {
		err = nil
	}
	return entries, damage, err
}
