package run

import (
	"context"
	"fmt"
	"sync"
)

// Group owns a set of goroutines that live and end together. It is safe for
// concurrent use. Unlike a [sync.WaitGroup], it allows Go during Wait, because a request
// can start a task while the server stops. A task that starts after Wait has returned
// gets a cancelled context.
type Group struct {
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu      sync.Mutex
	idle    sync.Cond // signalled when running becomes 0
	running int
	err     error // of the first task that failed
}

// NewGroup makes a group whose tasks see a context derived from ctx.
func NewGroup(ctx context.Context) *Group {
	g := new(Group)
	g.ctx, g.cancel = context.WithCancelCause(ctx)
	g.idle.L = &g.mu
	return g
}

// Context is cancelled by Stop, by the parent, or by the first task that fails.
func (g *Group) Context() context.Context { return g.ctx }

// Go starts a task. Its first error cancels the others and is what Wait
// returns, with the task's name in front. A task that returns nil ends alone.
func (g *Group) Go(name string, task func(context.Context) error) {
	g.mu.Lock()
	g.running++
	g.mu.Unlock()
	go func() {
		var err error
		defer func() { g.ended(name, err) }()
		err = task(g.ctx)
	}()
}

func (g *Group) ended(name string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil && g.err == nil {
		g.err = fmt.Errorf("%s: %w", name, err)
		g.cancel(g.err)
	}
	if g.running--; g.running == 0 {
		g.idle.Broadcast()
	}
}

// Stop asks every task to end, by cancelling the context. It does not wait.
func (g *Group) Stop() { g.cancel(nil) }

// Wait blocks until every task has returned, and returns the first error.
func (g *Group) Wait() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.running > 0 {
		g.idle.Wait()
	}
	g.cancel(nil)
	return g.err
}
