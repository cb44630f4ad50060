package readscope

import (
	"context"
	"sync/atomic"
	"time"
)

type key struct{}

// Scope is a series of calls to one store. Its methods accept nil, which is no scope.
type Scope struct{ current, stale atomic.Bool }

// New returns a context with a new scope.
func New(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, new(Scope)) }

// Ensure returns a context that has a scope.
func Ensure(ctx context.Context) context.Context {
	if Of(ctx) != nil {
		return ctx
	}
	return New(ctx)
}

// Strict returns a context with a new scope, whose first read is linearizable even if ctx allows recent ones.
func Strict(ctx context.Context) context.Context {
	return New(context.WithValue(ctx, recentKey{}, nil))
}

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

type recentKey struct{}

// MaxAge is how long ago the round trip of a recent read may have begun.
const MaxAge = 250 * time.Millisecond

// AllowRecent returns a context whose reads may share an earlier round trip of any caller, within [MaxAge].
func AllowRecent(ctx context.Context) context.Context {
	return context.WithValue(ctx, recentKey{}, true)
}

// AllowsRecent reports whether a context comes from [AllowRecent].
func AllowsRecent(ctx context.Context) bool { return ctx.Value(recentKey{}) != nil }

// Stale reports whether a read of the scope was only recent.
func (s *Scope) Stale() bool { return s != nil && s.stale.Load() }

// SetStale is called for a read that is only recent.
func (s *Scope) SetStale() {
	if s != nil {
		s.stale.Store(true)
	}
}
