package readscope

import (
	"context"
	"sync/atomic"
)

type key struct{}

// Scope is a series of calls to one store. Its methods accept nil, which is no scope.
type Scope struct{ current atomic.Bool }

// New returns a context with a new scope.
func New(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, new(Scope)) }

// Of returns the scope of a context, or nil.
func Of(ctx context.Context) *Scope {
	s, _ := ctx.Value(key{}).(*Scope)
	return s
}

// Current reports whether the next read may skip the round trip.
func (s *Scope) Current() bool { return s != nil && s.current.Load() }

// SetCurrent is called with true after a linearizable read, and with false after a write of any outcome.
func (s *Scope) SetCurrent(current bool) {
	if s != nil {
		s.current.Store(current)
	}
}
