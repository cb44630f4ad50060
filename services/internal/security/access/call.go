package access

import (
	"context"
	"errors"
	"sync"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/oidc"
)

// call is a request or a connection in progress.
type call struct {
	authority *Authority
	principal Principal
	origin    Origin
	who       *identity // Nil for an anonymous caller.
	cancel    context.CancelCauseFunc

	mu    sync.Mutex
	entry auditEntry
}

type callKey struct{}

// callOf returns the call of a context, or nil if it has none or belongs to another principal.
func callOf(ctx context.Context, p Principal) *call {
	if c, _ := ctx.Value(callKey{}).(*call); c != nil && c.principal == p {
		return c
	}
	return nil
}

// Admit checks the credential of a request or a connection. The returned context is canceled when
// the credential is revoked or expires; [Revoked] then returns the reason. The caller calls release
// when the request is over. A nil Authority admits everyone.
func (a *Authority) Admit(ctx context.Context, p Principal, from Origin) (_ context.Context, release func(), err error) {
	if a == nil {
		return ctx, func() {}, nil
	}
	c := &call{authority: a, principal: p, origin: from}
	if p.token == "" && a.opts.Optional {
		a.anonymous.Inc()
		return context.WithValue(ctx, callKey{}, c), func() {}, nil
	}
	if c.who, err = a.identify(ctx, p); err == nil {
		err = a.checkOrigin(c.who, from)
	}
	if err != nil {
		if from.Forwarded && errors.Is(err, oidc.ErrExpired) { // That happened on the way, or the clocks differ.
			return nil, nil, meta.Errorf(meta.ErrUnavailable, "the token has expired: connect again with a new one")
		}
		a.auditLogin(ctx, from, err)
		return nil, nil, err
	}
	ctx, c.cancel = context.WithCancelCause(context.WithValue(ctx, callKey{}, c))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.calls[c] = nil
	return ctx, func() {
		c.cancel(nil)
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.calls, c)
	}, nil
}

// Separately returns a context with an audit line of its own, for one of several operations that a
// call runs at the same time.
func Separately(ctx context.Context) context.Context {
	c, _ := ctx.Value(callKey{}).(*call)
	if c == nil {
		return ctx
	}
	return context.WithValue(ctx, callKey{}, &call{authority: c.authority, principal: c.principal, origin: c.origin, who: c.who})
}

type continuingKey struct{}

// Continuing marks an operation that only keeps an open session alive. Like the session, it is
// allowed on a broker that cannot reach the catalog. It must not read or change records.
func Continuing(ctx context.Context) context.Context {
	return context.WithValue(ctx, continuingKey{}, true)
}

func continuing(ctx context.Context) bool { return ctx.Value(continuingKey{}) != nil }

// endInvalidCalls cancels the calls whose credentials are no longer valid.
func (a *Authority) endInvalidCalls() {
	now := a.opts.Now()
	ended := map[*call]*refusal{}
	a.mu.Lock()
	s := a.state.Load() // It is loaded under the lock, so that it is as new as any call's admission.
	for c, checked := range a.calls {
		if checked == s && !c.who.expired(now) && c.who.kind != kindProvider {
			continue
		}
		a.calls[c] = s
		if refused := s.check(c.who, now); refused != nil {
			ended[c] = refused
			delete(a.calls, c)
		}
	}
	a.mu.Unlock()
	for c, refused := range ended {
		a.ended.Inc()
		c.cancel(refused)
	}
}

// Revoked returns the reason if ctx has ended because the credential that [Authority.Admit]
// checked was revoked or has expired. Otherwise it returns nil.
func Revoked(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	if refused, ok := errors.AsType[*refusal](context.Cause(ctx)); ok {
		return refused
	}
	return nil
}

// Required reports whether every caller needs a credential. It is false for a nil Authority.
func (a *Authority) Required() bool { return a != nil && !a.opts.Optional }
