package streamcache

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
)

const (
	// keepGroupRules is how long an unused rule is kept, for an outage of the catalog.
	keepGroupRules = time.Hour
	maxGroupRules  = 10_000
)

// groupRule is what is known of whether a namespace requires group scopes.
type groupRule struct {
	required bool
	asked    time.Time // When the last read of the catalog began.
	updates  uint32    // The namespace's counter before that read.
}

// RequiresGroupScopes returns that setting of a namespace, and false if there is no such namespace. While the
// catalog is unreachable it returns what it read last, so that the members of groups keep their sessions.
func (c *Cache) RequiresGroupScopes(ctx context.Context, namespace string) (bool, error) {
	rule := groupRule{asked: time.Now(), updates: c.updates[slotOf(meta.StreamName{Namespace: namespace})].Load()}
	last, known := c.groupRules.Get(namespace)
	if known && last.updates == rule.updates && rule.asked.Sub(last.asked) < rowTTL {
		return last.required, nil
	}
	reading := ctx
	if known {
		var cancel context.CancelFunc
		reading, cancel = context.WithTimeout(ctx, catalogWait)
		defer cancel()
	}
	row, err := c.opts.Catalog.Namespace(reading, namespace)
	unreachable := errors.Is(err, meta.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		rule.required = row.Config.RequireGroupScopes
	case errors.Is(err, meta.ErrNotFound):
	case unreachable && known && ctx.Err() == nil:
		rule.required = last.required
	default:
		return false, err
	}
	c.groupRules.Put(namespace, rule)
	return rule.required, nil
}

// NamespaceChanged outdates what the cache holds of a namespace's settings, without waiting for [Cache.Changed].
func (c *Cache) NamespaceChanged(namespace string) {
	c.updates[slotOf(meta.StreamName{Namespace: namespace})].Add(1)
}
