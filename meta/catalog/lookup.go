package catalog

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog/paged"
	"github.com/varve-io/varve/meta/kvstore"
)

// lookupPage is how many rows one request of a lookup reads.
const lookupPage = 1000

// lookUp decodes those rows of a directory that have the keys of the given ids. Neighbouring keys share a
// request, and the rows between distant ones are skipped. The requests may see different revisions.
func lookUp[ID, Row any](ctx context.Context, kv kvstore.KV, dir string, ids []ID, key func(ID) string, decode func(kvstore.KeyValue) (Row, error)) (rows []Row, _ error) {
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = key(id)
	}
	slices.Sort(keys)
	for after := ""; len(keys) > 0; {
		// A range begins after a key, and a key's prefix precedes it.
		after = max(after, keys[0][:len(keys[0])-1])
		page, err := kv.Range(ctx, kvstore.RangeRequest{Prefix: dir, After: after, Limit: lookupPage})
		if errors.Is(err, paged.ErrDamagedPage) { // That page may have none of the keys.
			return lookUpSingly(ctx, kv, slices.Compact(keys), decode, rows)
		}
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			wanted := false
			for after = item.Key; len(keys) > 0 && keys[0] <= after; keys = keys[1:] {
				wanted = keys[0] == after
			}
			if wanted {
				if err := push(&rows, item, decode); err != nil {
					return nil, err
				}
			}
		}
		if !page.More {
			break
		}
	}
	return rows, nil
}

// lookUpSingly adds to rows with one request for each key.
func lookUpSingly[Row any](ctx context.Context, kv kvstore.KV, keys []string, decode func(kvstore.KeyValue) (Row, error), rows []Row) ([]Row, error) {
	for _, key := range keys {
		item, found, _, err := kv.Get(ctx, key)
		if found {
			err = push(&rows, item, decode)
		}
		if err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// Find returns the tombstones that the catalog has of the given names.
func (x Tombstones) Find(ctx context.Context, names []meta.StreamName) ([]meta.Tombstone, error) {
	return lookUp(ctx, x.c.kv, dirTombstones, names, tombstoneKey, decodeTombstone)
}

// Find returns the rows that the catalog has of the given shards.
func (x Shards) Find(ctx context.Context, ids []meta.ShardID) ([]ShardRow, error) {
	return lookUp(ctx, x.c.kv, dirShards, ids, shardKey, decodeShard)
}

// Find returns the notes that the catalog has of the given incarnations.
func (x PackPurges) Find(ctx context.Context, purges []Purge) ([]PackPurge, error) {
	return lookUp(ctx, x.c.kv, dirPackPurges, purges, packPurgeKey, decodePackPurge)
}

// Pages lists all notes, a page at a time. The pages may show different revisions. A pair with an
// error is the last.
func (x PackPurges) Pages(ctx context.Context) iter.Seq2[[]PackPurge, error] {
	return func(yield func([]PackPurge, error) bool) {
		for after := ""; ; {
			var notes []PackPurge
			page, err := x.c.kv.Range(ctx, kvstore.RangeRequest{Prefix: dirPackPurges, After: after})
			for i := 0; i < len(page.Items) && err == nil; i++ {
				after, err = page.Items[i].Key, push(&notes, page.Items[i], decodePackPurge)
			}
			if !yield(notes, err) || err != nil || !page.More {
				return
			}
		}
	}
}

// Add is [PackPurges.Note] for distinct incarnations that probably have no notes.
func (x PackPurges) Add(ctx context.Context, purges []Purge) error {
	for some := range slices.Chunk(purges, kvstore.MaxOps/8) {
		var t kvstore.Transaction
		for _, p := range some {
			key := packPurgeKey(p)
			t.If = append(t.If, kvstore.Unchanged(key, 0, nil)...)
			t.Then = append(t.Then, kvstore.Op{Key: key, Value: encodePackPurge(PackPurge{Purge: p, Since: meta.MicrosOf(x.c.opt.Now())})})
		}
		if slices.ContainsFunc(some, func(p Purge) bool { return p.Whole }) {
			t.Then = append(t.Then, requestPackRound())
		}
		r, err := x.c.commit(ctx, t)
		for i := 0; i < len(some) && err == nil && !r.Applied; i++ {
			err = x.Note(ctx, some[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}
