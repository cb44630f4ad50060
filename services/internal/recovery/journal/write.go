package journal

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/meta/kvstore"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
)

// putTimeout bounds the upload of one part.
const putTimeout = 30 * time.Second

// Checkpoint writes all rows of a catalog to the journal of the store's generation.
func Checkpoint(ctx context.Context, cat *catalog.Catalog, store *tiering.Store) error {
	return write(ctx, cat, store, true)
}

func write(ctx context.Context, cat *catalog.Catalog, store *tiering.Store, checkpoint bool) error {
	return cat.Journal().Write(ctx, checkpoint, putEntry(ctx, store))
}

// putEntry returns a function that uploads an entry.
func putEntry(ctx context.Context, store *tiering.Store) func(catalog.JournalEntry) error {
	return func(e catalog.JournalEntry) error {
		id := entryID{store.Ownership().Generation(), e.Revision, e.After}
		var p part
		n, size := 0, 0
		for kv, err := range e.Rows {
			if err == nil && size > partSize {
				err = putPart(ctx, store.Bucket(), id.partName(n), p)
				p, n, size = part{}, n+1, 0
			}
			if err != nil {
				return err
			}
			p.rows, size = append(p.rows, kv), size+len(kv.Key)+len(kv.Value)
		}
		p.last = true
		return putPart(ctx, store.Bucket(), id.partName(n), p)
	}
}

func putPart(ctx context.Context, b bucket.Bucket, name string, p part) error {
	ctx, cancel := tiering.WithStallTimeout(ctx, putTimeout)
	defer cancel()
	data := p.encode(name)
	var puts errgroup.Group
	for _, suffix := range copies() {
		puts.Go(func() error {
			_, err := b.Put(ctx, name+suffix, bucket.Bytes(data), bucket.PutOptions{})
			return err
		})
	}
	return puts.Wait()
}

// trim deletes the entries before a checkpoint, except those of generations that are not inherited.
// It reports false if the checkpoint cannot be read.
func trim(ctx context.Context, store *tiering.Store, checkpoint meta.Revision, inherited uint32) (bool, error) {
	kept := stored{entryID: entryID{generation: store.Ownership().Generation(), revision: checkpoint}}
	var keys []string
	for info, err := range store.Bucket().List(ctx, Folder, "") {
		if err != nil {
			return false, err
		}
		id, ok := parseKey(info.Key)
		if ok && id.compare(kept.entryID) < 0 && (id.generation == kept.generation || id.generation < inherited) {
			keys = append(keys, info.Key)
		}
	}
	if len(keys) == 0 {
		return true, nil
	}
	if err := kept.load(ctx, In(store.Bucket()), func(kvstore.KeyValue) {}); err != nil || !kept.complete {
		return false, err
	}
	failed, err := store.Remove(ctx, keys)
	if err == nil && len(failed) > 0 {
		err = &bucket.DeleteError{Failed: failed}
	}
	return true, err
}
