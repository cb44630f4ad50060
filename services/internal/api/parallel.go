package api

import (
	"fmt"
	"runtime/debug"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// Workers runs the parts of a request concurrently. A panic in a part continues in Wait, on the
// goroutine of the request, where the protocol contains it.
type Workers struct {
	errgroup.Group
	panicked atomic.Pointer[string]
}

// Go runs a part.
func (w *Workers) Go(f func() error) {
	w.Group.Go(func() error {
		defer func() {
			if p := recover(); p != nil {
				w.panicked.CompareAndSwap(nil, new(fmt.Sprintf("%v\n\n%s", p, debug.Stack())))
			}
		}()
		return f()
	})
}

// Wait waits for all parts, and returns the first error.
func (w *Workers) Wait() error {
	err := w.Group.Wait()
	if p := w.panicked.Load(); p != nil {
		panic(*p)
	}
	return err
}

// InParallel calls f for 0 to n-1. A failure does not stop the other calls. It returns their
// results in order, and the first error.
func InParallel[T any](n int, f func(i int) (T, error)) ([]T, error) {
	out := make([]T, n)
	var calls Workers
	calls.SetLimit(MaxParallel)
	for i := range n {
		calls.Go(func() (err error) {
			out[i], err = f(i)
			return err
		})
	}
	return out, calls.Wait()
}
