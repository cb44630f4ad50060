package tiering

import (
	"context"
	"iter"

	"github.com/varve-io/varve/tiering/internal/download"
)

// Scan loads items concurrently and yields the results in the order of the items. Bulk work uses it
// so that it does not wait for the bucket once for each block, shard or stream.
//
// Size returns how much memory the result for an item takes; if it is nil, results are small. The
// results that wait for the caller are charged to the store's cache, within the budget that all
// read-ahead shares. The next result is always loaded, so a scan advances under any budget and may
// be nested in another. A scan uses at most half of [Options.Downloads], and fewer if the bucket is overloaded.
//
// An error of load is yielded in the item's place, and the caller decides whether to go on. The
// items are iterated on the caller's goroutine. No call of load outlives the iteration.
func Scan[T, R any](ctx context.Context, s *Store, items iter.Seq[T], size func(T) int64, load func(context.Context, T) (R, error)) iter.Seq2[R, error] {
	return download.LoadInOrder(ctx, s.downloads, items, size, load)
}
