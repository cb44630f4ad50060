package access

import (
	"context"
	"iter"
	"slices"
	"time"
)

// This file describes what a credential allows, without deciding on a request.

// Rights returns a function that reports whether an admitted caller could take an action. Unlike
// [Authority.Authorize], it neither counts nor audits a refusal. A nil Authority allows everything.
func (a *Authority) Rights(ctx context.Context, p Principal) (func(Action) bool, error) {
	if a == nil || p.token == "" && a.opts.Optional {
		return func(Action) bool { return true }, nil
	}
	who, err := a.identify(ctx, p)
	if err != nil {
		return nil, err
	}
	return who.allows, nil
}

// AllowsSome reports whether a caller has a scope with a verb in a namespace. A nil Authority allows everything.
func (a *Authority) AllowsSome(ctx context.Context, p Principal, verb Verb, namespace string) bool {
	if a == nil || p.token == "" && a.opts.Optional {
		return true
	}
	who, err := a.identify(ctx, p)
	if err != nil {
		return false
	}
	verbs := verb.bit()
	switch verb {
	case Consume:
		verbs = who.scopes.consumingVerbs(namespace)
	case Work:
		verbs = Consume.bit()
	}
	return slices.ContainsFunc(who.scopes, func(s scope) bool {
		return s.verbs&verbs != 0 && (s.target.Extent == Everything || s.target.Namespace == namespace)
	})
}

// Grants yields each verb of each of the token's scopes.
func (t Token) Grants() iter.Seq2[Verb, Target] {
	return func(yield func(Verb, Target) bool) {
		for _, s := range storedScopes(t.Scopes) {
			for _, verb := range grantable() {
				if s.verbs&verb.bit() != 0 && !yield(verb, s.target) {
					return
				}
			}
		}
	}
}

// Remaining returns for how long the credential that [Authority.Admit] checked for ctx is still valid,
// or false if it does not expire.
func Remaining(ctx context.Context) (time.Duration, bool) {
	c, _ := ctx.Value(callKey{}).(*call)
	if c == nil || c.who == nil || c.who.expires == 0 {
		return 0, false
	}
	return c.who.expires.Time().Sub(c.authority.opts.Now()), true
}
