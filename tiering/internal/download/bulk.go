package download

import (
	"context"
	"iter"
	"sync"
)

const (
	// smallResult is the least memory of an item: a goroutine, a request and a small document.
	smallResult = 16 << 10
	// firstBulkBytes is how many bytes bulk work loads before it has a result.
	firstBulkBytes = 16 << 20
)

// LoadInOrder loads items concurrently and yields the results in the order of the items.
//
// Size returns how much memory the result for an item takes; if it is nil, results are small. The
// results that wait for the caller are charged to the budget for read-ahead. The next result is always
// loaded, so the iteration advances under any budget and may be nested in another. It uses at most half
// of the download slots.
//
// An error of load is yielded in the item's place. The items are iterated on the caller's goroutine. No call
// of load outlives the iteration.
func LoadInOrder[T, R any](ctx context.Context, d *Downloader, items iter.Seq[T], size func(T) int64, load func(context.Context, T) (R, error)) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var loads sync.WaitGroup
		limit := Distance{Blocks: d.opt.Slots.size() / 2, Bytes: firstBulkBytes}
		queue := &resultQueue[R]{d: d, window: knownWindow(limit)}
		defer func() {
			cancel()
			loads.Wait()
			queue.discard()
		}()
		for item := range items {
			r := &pendingResult[R]{bytes: smallResult, done: make(chan struct{})}
			if size != nil {
				r.bytes += size(item)
			}
			for !queue.tryPush(r) {
				if !yield(queue.pop()) {
					return
				}
			}
			loads.Go(func() {
				defer close(r.done)
				r.value, r.err = load(ctx, item)
			})
		}
		for len(queue.results) > 0 {
			if !yield(queue.pop()) {
				return
			}
		}
	}
}

// pendingResult is the result for an item, which the caller has not taken yet.
type pendingResult[R any] struct {
	done  chan struct{} // It is closed when value and err are set.
	value R
	err   error
	bytes int64
	share share
}

// resultQueue holds the pending results of one [LoadInOrder], oldest first.
type resultQueue[R any] struct {
	d       *Downloader
	window  window
	memory  account
	results []*pendingResult[R]
	bytes   int64
}

// tryPush adds a result if the window and the budget allow it. An empty queue takes any result, without a share.
func (q *resultQueue[R]) tryPush(r *pendingResult[R]) bool {
	if len(q.results) > 0 {
		if q.full() {
			return false
		}
		memory, ok := q.d.cache.reserve(&q.memory, r.bytes)
		if !ok {
			return false
		}
		r.share = memory
	}
	q.results = append(q.results, r)
	q.bytes += r.bytes
	return true
}

func (q *resultQueue[R]) full() bool {
	ahead := q.window.distance(q.d.times.get())
	return len(q.results) >= ahead.Blocks || q.bytes >= ahead.Bytes
}

// pop waits for the oldest result and removes it.
func (q *resultQueue[R]) pop() (R, error) {
	r := q.results[0]
	<-r.done
	q.results[0] = nil
	q.results = q.results[1:]
	q.bytes -= r.bytes
	q.window.consumed(r.bytes, q.d.times.get())
	q.d.cache.unreserve(&r.share)
	return r.value, r.err
}

// discard returns the memory of the remaining results, whose loads have ended.
func (q *resultQueue[R]) discard() {
	for _, r := range q.results {
		q.d.cache.unreserve(&r.share)
	}
}
