package catalog

import (
	"context"
	"iter"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/kvstore"
)

// Each goes through all tombstones as of a revision, as [Streams.Each] does through the streams.
func (x Tombstones) Each(ctx context.Context, at meta.Revision) iter.Seq2[meta.Tombstone, error] {
	return eachDecoded(ctx, x.c.kv, dirTombstones, at, decodeTombstone)
}

// Each is [Tombstones.Each] for the recorded purges.
func (x PurgedNames) Each(ctx context.Context, at meta.Revision) iter.Seq2[meta.Tombstone, error] {
	return eachDecoded(ctx, x.c.kv, dirPurged, at, decodePurged)
}

// eachDecoded yields the rows of a folder, and holds a page at a time. A pair with an error is the last.
func eachDecoded[Row any](ctx context.Context, kv kvstore.KV, dir string, at meta.Revision, decode func(kvstore.KeyValue) (Row, error)) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		for r, more := (kvstore.RangeRequest{Prefix: dir, Limit: lookupPage, Revision: at}), true; more; {
			page, err := kv.Range(ctx, r)
			if err != nil {
				yield(*new(Row), err)
				return
			}
			for _, item := range page.Items {
				row, err := decode(item)
				if !yield(row, err) || err != nil {
					return
				}
				r.After = item.Key
			}
			more = page.More
		}
	}
}
