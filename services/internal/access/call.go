package access

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/varve-io/varve/meta"
)

// call is a request or a connection in progress.
type call struct {
	authority *Authority
	principal Principal
	who       *identity // Nil for an anonymous caller.
	cancel    context.CancelCauseFunc

	mu      sync.Mutex
	audited *Action // The first administrative action.
	details []slog.Attr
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
func (a *Authority) Admit(ctx context.Context, p Principal) (_ context.Context, release func(), err error) {
	if a == nil {
		return ctx, func() {}, nil
	}
	c := &call{authority: a, principal: p}
	if p.token == "" && a.opts.Optional {
		a.anonymous.Inc()
		return context.WithValue(ctx, callKey{}, c), func() {}, nil
	}
	if c.who, err = a.identify(ctx, p); err != nil {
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
	return context.WithValue(ctx, callKey{}, &call{authority: c.authority, principal: c.principal, who: c.who})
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
		if checked == s && !c.who.expired(now) {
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

// noteAction remembers an action for the audit log if it is administrative. c may be nil.
func (c *call) noteAction(a Action) {
	if c == nil || a.Verb == Append || a.Verb == Read || a.Verb == Consume || a.Verb == Describe {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.audited == nil {
		c.audited = new(a)
	}
}

// Note adds a detail to the audit line of the call that ctx belongs to. The value must not be
// unchecked input, which could be a secret that was pasted into the wrong field.
func Note(ctx context.Context, key, value string) {
	if c, _ := ctx.Value(callKey{}).(*call); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.details = append(c.details, slog.String(key, value))
	}
}

// Audit logs an operation with its caller and outcome, if it asked for an administrative right.
// The calls that brokers make on each other are not logged.
func Audit(ctx context.Context, operation string, err error) {
	c, _ := ctx.Value(callKey{}).(*call)
	if c == nil {
		return
	}
	c.mu.Lock()
	action, details := c.audited, c.details
	c.audited, c.details = nil, nil
	c.mu.Unlock()
	if action == nil || c.who == nil && action.Verb == Peer || c.who != nil && c.who.kind == kindPeer {
		return
	}
	attrs := []slog.Attr{slog.String("call", operation)}
	switch {
	case c.who == nil:
		attrs = append(attrs, slog.String("token", "none"))
	case c.who.kind == kindRecovery:
		attrs = append(attrs, slog.String("token", "none"), slog.String("recovery_key_of", c.who.id))
	case c.who.kind == kindJWT:
		attrs = append(attrs, slog.String("token", c.who.id), slog.String("jwt", c.who.jwtID))
	default:
		attrs = append(attrs, slog.String("token", c.who.id))
	}
	if action.Namespace != "" {
		attrs = append(attrs, slog.String("object", action.target().String()))
	}
	outcome := "ok" // The error's text is left out, because it can quote the request.
	if errors.Is(err, meta.ErrDenied) || errors.Is(err, meta.ErrUnauthenticated) {
		outcome = "denied"
	} else if err != nil {
		outcome = "failed"
	}
	attrs = append(append(attrs, details...), slog.String("outcome", outcome))
	c.authority.opts.Logger.LogAttrs(ctx, slog.LevelInfo, "audit", attrs...)
}

// Required reports whether every caller needs a credential. It is false for a nil Authority.
func (a *Authority) Required() bool { return a != nil && !a.opts.Optional }
