package access

import (
	"context"
	"slices"

	"github.com/varve-io/varve/meta"
)

// This file connects a revocation with the work that outlasts a token: the pushes and feeds that it has set up.

// providerCreator is the creator of what a caller of an identity provider has set up. It is no token's id.
const providerCreator = "identity-provider"

// Creator returns the text that is stored with a push or a feed: the id of the caller's token, also for a JWT. It is
// empty for an anonymous caller, and for a nil Authority.
func (a *Authority) Creator(ctx context.Context, p Principal) (string, error) {
	if a == nil || p.token == "" {
		return "", nil
	}
	who, err := a.identify(ctx, p)
	if err != nil {
		return "", err
	}
	switch who.kind {
	case kindToken, kindJWT:
		return who.id, nil
	case kindProvider:
		return providerCreator, nil
	}
	return "", nil
}

// Revocation is the result of [Authority.Revoke].
type Revocation struct {
	ID    string // The full id of the token that was named.
	Count int    // It includes the tokens under that one.

	scopes scopes // Those of the named token, which include the scopes of all the others.
}

// Created reports whether one of the revoked tokens is a creator; see [Authority.Creator].
func (r Revocation) Created(creator string) bool { return creator == r.ID || under(creator, r.ID) }

// Managed reports whether the revoked tokens could set up a push or a feed on a stream.
func (r Revocation) Managed(stream meta.StreamName) bool {
	return r.scopes.allow(Action{Verb: Manage, Namespace: stream.Namespace, Stream: stream.Name})
}

// ManagedNamespaces returns the sorted namespaces with a stream for which [Revocation.Managed] holds, or all as true.
func (r Revocation) ManagedNamespaces() (names []string, all bool) {
	for _, s := range r.scopes {
		if s.verbs&Manage.bit() == 0 {
			continue
		}
		if s.target.Extent == Everything {
			return nil, true
		}
		names = append(names, s.target.Namespace)
	}
	slices.Sort(names)
	return slices.Compact(names), false
}
