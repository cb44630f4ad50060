package api

import (
	"context"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/security/access"
)

// AuthorizeGroup lets a caller use the name of a group or a queue, and charges nothing. Every operation that
// names one calls it, after it has authorized the caller in the namespace. It allows nothing on a stream.
func (c *Core) AuthorizeGroup(ctx context.Context, by Caller, namespace, group string) error {
	usable, err := c.GroupFilter(ctx, by, namespace)
	if err != nil {
		return err
	}
	if usable(group) {
		return nil
	}
	if err := meta.ValidateGroup(group); err != nil { // The audit log takes no unchecked input.
		return err
	}
	return c.Authorize(ctx, by, access.Action{Verb: access.Group, Namespace: namespace, Stream: group})
}

// AuthorizeQueue is [Core.AuthorizeGroup] for a queue, after the verb consume was authorized on its stream. A
// caller with a group scope may have passed that with the verb read, which must not let it use or change a queue.
func (c *Core) AuthorizeQueue(ctx context.Context, by Caller, stream meta.StreamName, queue string) error {
	if err := c.AuthorizeGroup(ctx, by, stream.Namespace, queue); err != nil {
		return err
	}
	if c.Authority == nil {
		return nil
	}
	return c.Authorize(ctx, by, access.Action{Verb: access.Work, Namespace: stream.Namespace, Stream: stream.Name})
}

// GroupFilter returns a function that reports whether [Core.AuthorizeGroup] would allow a name. Every
// operation that lists groups or queues applies it.
func (c *Core) GroupFilter(ctx context.Context, by Caller, namespace string) (func(group string) bool, error) {
	rights, err := c.Authority.GroupRights(ctx, by.Principal, namespace)
	if err != nil {
		return nil, err
	}
	required := false
	if rights.Unrestricted(true) != rights.Unrestricted(false) { // Other callers do not depend on the catalog.
		if required, err = c.Broker.Streams().RequiresGroupScopes(ctx, namespace); err != nil {
			return nil, err
		}
	}
	if rights.Unrestricted(required) {
		return func(string) bool { return true }, nil
	}
	return rights.HasScopeFor, nil
}

// RequiresGroupScopes reports whether a namespace has that setting. It authorizes nothing.
func (s Server) RequiresGroupScopes(ctx context.Context, namespace string) (bool, error) {
	return s.core.Broker.Streams().RequiresGroupScopes(ctx, namespace)
}
