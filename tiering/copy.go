package tiering

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/tiering/bucket"
)

// Copying says what [Store.Copy] copies.
//
// Deprecated: See [Store.Copy].
type Copying struct {
	Past     *Past
	Snapshot *Snapshot         // with its parts; nil: none
	Copied   func(bytes int64) // unless nil, called as objects are there, by several goroutines
}

// Copy copies to another store's bucket what a restore needs: tombstones, the manifests of
// a past and all that they name. What is there already is left alone, so an interrupted
// copy goes on. Slices are left to [Store.CopySlices].
//
// Nothing keeps the objects of a living cluster from being swept meanwhile, but a snapshot.
//
// Deprecated: Use `varve backup copy`, or `varve restore --into`.
func (s *Store) Copy(ctx context.Context, to *Store, c Copying) error {
	copying, each := errgroup.WithContext(ctx)
	copying.SetLimit(s.opt.Downloads)
	one := func(key string, size int64) {
		copying.Go(func() error {
			err := s.copyObject(each, to, key, size)
			if err == nil && c.Copied != nil {
				c.Copied(size)
			}
			return err
		})
	}
	folders := []string{tombstoneFolder}
	if c.Snapshot != nil {
		folders = append(folders, snapshotFolder+c.Snapshot.ID.Key()+"/")
	}
	for _, folder := range folders {
		for info, err := range s.bucket.List(each, folder, "") {
			if err != nil {
				copying.Go(func() error { return err })
				break
			}
			one(info.Key, info.Size)
		}
	}
	for i := range c.Past.Shards {
		if err := s.copyShard(each, &c.Past.Shards[i].Manifest, one); err != nil {
			copying.Go(func() error { return err })
			break
		}
	}
	return copying.Wait()
}

// copyShard hands on all objects of a shard's stored manifest, and that manifest as the last.
func (s *Store) copyShard(ctx context.Context, shard *Manifest, one func(string, int64)) error {
	if shard.StoredID().IsZero() {
		return nil
	}
	m, err := s.LoadStored(ctx, shard.Shard, shard.StoredID())
	if err != nil {
		return err
	}
	// A later slice may have trimmed some of it, and those objects may be gone.
	m.StartOffset = shard.StartOffset
	m.dropTrimmed()
	for ref, err := range s.Segments(ctx, m, m.StartOffset) {
		if err != nil {
			return err
		}
		one(ref.Key, ref.Size)
	}
	lists := map[string]bool{}
	if err := s.listNames(ctx, m.Older, lists); err != nil {
		return err
	}
	lists[m.Key()] = true
	for key := range lists {
		info, err := s.bucket.Head(ctx, key)
		if err != nil {
			return err
		}
		one(key, info.Size)
	}
	return nil
}

// copyObject copies one object, unless it is there.
func (s *Store) copyObject(ctx context.Context, there *Store, key string, size int64) error {
	if info, err := there.bucket.Head(ctx, key); err == nil && info.Size == size {
		return nil
	}
	op := func() (struct{}, error) {
		info, err := there.bucket.Put(ctx, key, bucket.At(&objectReader{ctx, s, key, size}, size), bucket.PutOptions{})
		if err == nil && info.Size != size {
			err = meta.Errorf(meta.ErrCorrupt, "copy of %s has %d bytes: want %d", key, info.Size, size)
		}
		return struct{}{}, err
	}
	_, err := retry(ctx, there, there.opt.FetchFor, op, untilRefused(), nil)
	return err
}
