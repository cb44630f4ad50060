package catalog

import (
	"context"
	"iter"
	"strings"

	"github.com/varve-io/varve/meta/kvstore"
)

// Flat yields the streams of a namespace that have no "/" in their names, in the order of
// the names. It skips the others without reading all of them. A pair with an error is the last.
func (x Streams) Flat(ctx context.Context, namespace string) iter.Seq2[StreamRow, error] {
	return flat(ctx, x.c.kv, dirStreams+namespace+"/", decodeStream)
}

// Flat yields the shards of the streams of [Streams.Flat].
func (x Shards) Flat(ctx context.Context, namespace string) iter.Seq2[ShardRow, error] {
	return flat(ctx, x.c.kv, dirShards+namespace+"/", decodeShard)
}

// flat yields the rows below dir whose keys have no escaped slash. Each page is read at the present.
func flat[T any](ctx context.Context, kv kvstore.KV, dir string, decode func(kvstore.KeyValue) (T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for r := (kvstore.RangeRequest{Prefix: dir, Limit: 2000}); ; {
			p, err := kv.Range(ctx, r)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range p.Items {
				if first, _, nested := strings.Cut(item.Key, "~"); nested {
					r.After = first + "~\x7f" // This is after all names with the same first part.
					continue
				}
				r.After = item.Key
				if row, err := decode(item); !yield(row, err) || err != nil {
					return
				}
			}
			if !p.More {
				return
			}
		}
	}
}
