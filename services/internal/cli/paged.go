package cli

import (
	"context"
	"iter"
	"math"
	"time"
)

// listTimeout applies --timeout to each page of a listing, so that a long list is not cut short.
type listTimeout struct {
	timer *time.Timer
	limit time.Duration
}

// listing returns the context for listings that are read through [paged].
func (r *remote) listing(ctx context.Context) (context.Context, listTimeout, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timeout := listTimeout{time.AfterFunc(math.MaxInt64, func() { cancel(context.DeadlineExceeded) }), r.wait}
	if r.wait <= 0 {
		timeout.limit = math.MaxInt64
	}
	return ctx, timeout, func() {
		timeout.timer.Stop()
		cancel(nil)
	}
}

// paged runs the timeout while it waits for the next item. The reader of the output may take any time.
func paged[T any](timeout listTimeout, items iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		timeout.timer.Reset(timeout.limit)
		defer timeout.timer.Stop()
		for item, err := range items {
			timeout.timer.Stop()
			if !yield(item, err) {
				return
			}
			timeout.timer.Reset(timeout.limit)
		}
	}
}
