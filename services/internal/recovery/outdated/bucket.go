package outdated

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/pack"
)

// CheckBucket returns an [ErrCatalog] if the bucket proves that the catalog is outdated, and an [ErrBucket] if
// its journal ends before the catalog's head.
// After another error nothing is known, and the caller must try again before it uses the bucket.
func CheckBucket(ctx context.Context, cat *catalog.Catalog, b bucket.Bucket, generation uint32) error {
	setback, err := readSetback(ctx, cat)
	if setback.Object != "" && isGone(ctx, b, setback.Object) {
		if err := cat.Setbacks().WithdrawOutdated(ctx, setback.Object); err != nil {
			return err
		}
		setback, err = readSetback(ctx, cat)
	}
	if err != nil {
		return err
	}
	if setback.Unchecked {
		return nil // CheckLog compares the catalog with the whole bucket.
	}
	var entries journal.Comparison
	var root string
	var reads errgroup.Group
	reads.Go(func() (err error) {
		entries, err = journal.Compare(ctx, cat, b, generation)
		return unlessUnreadable(err)
	})
	if setback.Recovered == 0 {
		reads.Go(func() (err error) {
			root, err = rootAhead(ctx, cat, b, generation)
			return unlessUnreadable(err)
		})
	}
	err = reads.Wait()
	if entries.Ahead != "" {
		return condemn(ctx, cat, "the bucket has the later journal entry "+entries.Ahead, entries.Ahead)
	}
	if root != "" {
		return condemn(ctx, cat, "the bucket has the later index of packs "+root, root)
	}
	if entries.Behind {
		return refuseCopy(b, "the newest entries in "+journal.Folder)
	}
	return err
}

// isGone reports whether an object is known not to exist. An operator may have put it into the bucket by
// mistake, as with the roots of a backup copy, and have removed it again.
func isGone(ctx context.Context, b bucket.Bucket, key string) bool {
	_, err := b.Head(ctx, key)
	return errors.Is(err, bucket.ErrNotExist)
}

// unlessUnreadable drops an error that says that an object or a row is missing, damaged or refused. Another
// attempt would not help, and a bucket's policy may exclude the folders that the cluster does not use yet.
func unlessUnreadable(err error) error {
	if errors.Is(err, paged.ErrDamagedPage) { // The rows in other pages would be served without this check.
		return err
	}
	for _, kind := range []error{bucket.ErrNotExist, bucket.ErrTooLarge, bucket.ErrRefused, meta.ErrCorrupt} {
		if errors.Is(err, kind) {
			return nil
		}
	}
	return err
}

// rootAhead returns the key of an intact root that the catalog has not committed, or "" if there is none.
// Every root but the first is committed before it is published.
func rootAhead(ctx context.Context, cat *catalog.Catalog, b bucket.Bucket, generation uint32) (string, error) {
	var listed []pack.RootID
	for info, err := range b.List(ctx, pack.RootFolder, "") {
		if err != nil {
			return "", err
		}
		if id, err := pack.ParseRootID(info.Key); err == nil && id.Generation == generation {
			listed = append(listed, id)
		}
	}
	committed, err := cat.Packs().Root(ctx)
	if err != nil {
		return "", err
	}
	for _, id := range slices.Backward(listed) {
		if id.Number <= max(committed.Number, tiering.FirstRoot) {
			continue
		}
		data, _, err := b.Load(ctx, id.String(), pack.MaxRoot)
		if unlessUnreadable(err) != nil {
			return "", err
		}
		if root, err := pack.DecodeRoot(data); err == nil && root.Published() == id {
			return id.String(), nil
		}
	}
	return "", nil
}
