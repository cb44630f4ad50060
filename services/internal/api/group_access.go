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
	return c.refuseGroup(ctx, by, namespace, group)
}

// AuthorizeGroupOn is [Core.AuthorizeGroup] for a group on one valid stream. Every operation that reads or stores a
// position calls it, because managing one stream does not open a reserved group on the others.
func (c *Core) AuthorizeGroupOn(ctx context.Context, by Caller, stream meta.StreamName, group string) error {
	usable, err := c.GroupFilterOn(ctx, by, stream)
	if err != nil {
		return err
	}
	if usable(group) {
		return nil
	}
	return c.refuseGroup(ctx, by, stream.Namespace, group)
}

func (c *Core) refuseGroup(ctx context.Context, by Caller, namespace, group string) error {
	if err := meta.ValidateGroup(group); err != nil { // The audit log takes no unchecked input.
		return err
	}
	return c.Authorize(ctx, by, access.Action{Verb: access.Group, Namespace: namespace, Stream: group})
}

// AuthorizeGroupOwner lets a caller who may use a group or a queue also reset, reconfigure or delete it. The stream
// has no name for a group without streams.
func (c *Core) AuthorizeGroupOwner(ctx context.Context, by Caller, stream meta.StreamName, group string) error {
	return c.Authority.AuthorizeOwner(ctx, by.Principal, stream, group)
}

// AuthorizeTransactionalID is [Core.AuthorizeGroup] for a valid transactional id.
func (c *Core) AuthorizeTransactionalID(ctx context.Context, by Caller, namespace, id string) error {
	_, required, err := c.groupRights(ctx, by, namespace)
	if err != nil {
		return err
	}
	return c.Authority.AuthorizeTransactionalID(ctx, by.Principal, namespace, id, required)
}

// AuthorizeQueue is [Core.AuthorizeGroupOn] for a queue, after the verb consume was authorized on its stream. A
// caller with a group scope may have passed that with the verb read, which must not let it use or change a queue.
func (c *Core) AuthorizeQueue(ctx context.Context, by Caller, stream meta.StreamName, queue string) error {
	if err := c.AuthorizeGroupOn(ctx, by, stream, queue); err != nil {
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
	rights, required, err := c.groupRights(ctx, by, namespace)
	if err != nil {
		return nil, err
	}
	return func(group string) bool { return rights.MayName(group, required) }, nil
}

// GroupFilterOn is [Core.GroupFilter] for [Core.AuthorizeGroupOn].
func (c *Core) GroupFilterOn(ctx context.Context, by Caller, stream meta.StreamName) (func(group string) bool, error) {
	rights, required, err := c.groupRights(ctx, by, stream.Namespace)
	if err != nil {
		return nil, err
	}
	return func(group string) bool { return rights.MayName(group, required) && rights.MayUseOn(stream.Name, group) }, nil
}

// groupRights also reports whether the namespace requires group scopes, if that matters to the caller.
func (c *Core) groupRights(ctx context.Context, by Caller, namespace string) (_ access.GroupRights, required bool, _ error) {
	rights, err := c.Authority.GroupRights(ctx, by.Principal, namespace)
	if err != nil {
		return rights, false, err
	}
	if rights.Unrestricted(true) == rights.Unrestricted(false) { // Such a caller does not depend on the catalog.
		return rights, false, nil
	}
	required, err = c.Broker.Streams().RequiresGroupScopes(ctx, namespace)
	return rights, required, err
}

// RequiresGroupScopes reports whether a namespace has that setting. It authorizes nothing.
func (s Server) RequiresGroupScopes(ctx context.Context, namespace string) (bool, error) {
	return s.core.Broker.Streams().RequiresGroupScopes(ctx, namespace)
}
