package adminapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/access"
)

// This file finds the pushes and feeds of revoked tokens. They do not stop by themselves, because the rotation of a
// token would then interrupt them.

const (
	// workSearchTimeout and maxRemainingWork bound the search and its result.
	workSearchTimeout = 5 * time.Second
	maxRemainingWork  = 1000
)

// Revocation is the result of [Tokens.Revoke].
type Revocation struct {
	access.Revocation
	Remaining  []RemainingWork
	Incomplete bool // Remaining may lack some.
}

// RemainingWork is a push or a feed that goes on after a revocation.
type RemainingWork struct {
	Stream meta.StreamName
	Queue  string // It is empty for a feed.
	// Creator is the id of a revoked token. It is empty if the creator was not recorded, and could be one of them.
	Creator string
}

// withRemainingWork never fails, because the tokens are revoked already.
func (s Tokens) withRemainingWork(ctx context.Context, revoked access.Revocation) Revocation {
	out := Revocation{Revocation: revoked}
	namespaces, all := revoked.ManagedNamespaces()
	if !all && len(namespaces) == 0 {
		return out
	}
	timeout := workSearchTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	feeds, failure := s.catalog.Feeds().List(ctx, "")
	for _, feed := range feeds {
		out.Remaining = append(out.Remaining, RemainingWork{Stream: feed.Name, Creator: feed.Config.Feed.Creator})
	}
	if all {
		var err error
		namespaces, err = s.namespaceNames(ctx)
		failure = errors.Join(failure, err)
	}
	for _, namespace := range namespaces {
		pushes, err := s.opts.Queues.FindPushes(ctx, namespace, revoked.Managed)
		for _, p := range pushes {
			out.Remaining = append(out.Remaining, RemainingWork{Stream: p.Stream, Queue: p.Group, Creator: p.Creator})
		}
		failure = errors.Join(failure, err)
		if ctx.Err() != nil {
			failure = ctx.Err()
			break
		}
	}
	out.Remaining = slices.DeleteFunc(out.Remaining, func(w RemainingWork) bool { return !w.belongsTo(revoked) })
	out.Incomplete = failure != nil || len(out.Remaining) > maxRemainingWork
	out.Remaining = out.Remaining[:min(len(out.Remaining), maxRemainingWork)]
	return out
}

// belongsTo names no stream beyond the revoked scopes, which the caller has too. An earlier token may have had the same id.
func (w RemainingWork) belongsTo(revoked access.Revocation) bool {
	return revoked.Managed(w.Stream) && (w.Creator == "" || revoked.Created(w.Creator))
}

func (s Tokens) namespaceNames(ctx context.Context) (names []string, _ error) {
	for after := ""; ; {
		rows, next, err := s.catalog.Namespaces().List(ctx, "", after, 0)
		if err != nil {
			return names, err
		}
		for _, row := range rows {
			if row.Name != meta.InternalNamespace {
				names = append(names, row.Name)
			}
		}
		if next == "" {
			return names, nil
		}
		after = next
	}
}
