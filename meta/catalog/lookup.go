package catalog

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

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
