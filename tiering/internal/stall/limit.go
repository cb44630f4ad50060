package stall

import (
	"context"
	"errors"
	"sync"
	"time"
)

type limitKey struct{}

// limit is the context of [WithTimeout].
type limit struct {
	context.Context // The parent, which has the values and the deadline.

	inner   context.Context
	cancel  context.CancelCauseFunc
	outer   *limit
	timeout time.Duration

	mu    sync.Mutex
	timer *time.Timer
	due   time.Time
	holds int
}

var errExpired = errors.New("no progress")

// WithTimeout is [context.WithTimeout] for a time that begins again with each call of [Progress].
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	l := &limit{Context: parent, outer: limitOf(parent), timeout: timeout, due: time.Now().Add(timeout)}
	l.inner, l.cancel = context.WithCancelCause(parent)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer = time.AfterFunc(timeout, l.check)
	return l, func() {
		l.cancel(nil)
		l.timer.Stop()
	}
}

func limitOf(ctx context.Context) *limit {
	l, _ := ctx.Value(limitKey{}).(*limit)
	return l
}

// Progress restarts all limits of a context.
func Progress(ctx context.Context) {
	for l := limitOf(ctx); l != nil; l = l.outer {
		l.mu.Lock()
		l.due = time.Now().Add(l.timeout)
		l.mu.Unlock()
	}
}

// Hold keeps the limits of a context from expiring until release is called, which must happen once. Their time
// keeps running. It leaves out those that are overdue, so that overlapping attempts cannot hold one for ever.
func Hold(ctx context.Context) (release func()) {
	var held []*limit
	for l := limitOf(ctx); l != nil; l = l.outer {
		l.mu.Lock()
		if time.Now().Before(l.due) {
			l.holds++
			held = append(held, l)
		}
		l.mu.Unlock()
	}
	return func() {
		for _, l := range held {
			l.mu.Lock()
			l.holds--
			l.mu.Unlock()
			l.check()
		}
	}
}

// Detach returns a context that ends with ctx, but whose progress does not count for the limits of ctx.
func Detach(ctx context.Context) context.Context {
	return context.WithValue(ctx, limitKey{}, (*limit)(nil))
}

// check ends the context if it is overdue and not held.
func (l *limit) check() {
	if l.inner.Err() != nil {
		return
	}
	l.mu.Lock()
	left, held := time.Until(l.due), l.holds > 0
	if left > 0 {
		l.timer.Reset(left)
	}
	l.mu.Unlock()
	if left <= 0 && !held {
		l.cancel(errExpired)
	}
}

func (l *limit) Done() <-chan struct{} { return l.inner.Done() }

func (l *limit) Err() error {
	err := l.inner.Err()
	if err == nil {
		return nil
	}
	if errors.Is(context.Cause(l.inner), errExpired) {
		return context.DeadlineExceeded
	}
	return err
}

// Value hides the inner context, from which derived contexts would take [context.Canceled] as their error.
func (l *limit) Value(key any) any {
	if key == (limitKey{}) {
		return l
	}
	return l.Context.Value(key)
}

// AfterFunc saves package context a goroutine for each derived context.
func (l *limit) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(l.inner, f) }
