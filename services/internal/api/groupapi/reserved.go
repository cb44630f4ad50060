package groupapi

import (
	"context"
	"slices"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
)

// This file keeps the managers of other streams out of a reserved group. Each member causes rebalances, chooses the
// protocol and may lead, and the group's owners can use it only while they may consume all of its streams.

// authorizeJoin runs on the group's coordinator. It lets a caller who may name a group become a member.
func (c *state) authorizeJoin(ctx context.Context, by api.Caller, name group.Name) error {
	return c.authorizeEntry(ctx, by, name, func([]string) bool { return true })
}

// authorizeCommit is authorizeJoin for a commit, which matters only if it adds a stream to the group.
func (c *state) authorizeCommit(ctx context.Context, by api.Caller, name group.Name, committed []group.StreamState) error {
	return c.authorizeEntry(ctx, by, name, func(existing []string) bool {
		return slices.ContainsFunc(committed, func(s group.StreamState) bool { return !slices.Contains(existing, s.Name) })
	})
}

// authorizeEntry asks the coordinator for the group's streams only if the caller's rights depend on them.
func (c *state) authorizeEntry(ctx context.Context, by api.Caller, name group.Name, changesGroup func(existing []string) bool) error {
	rights, err := c.core.Authority.GroupRights(ctx, by.Principal, name.Namespace)
	if err != nil {
		return err
	}
	if rights.MayUseOn("", name.Group) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	g, err := c.coordinator.View(ctx, name)
	if err != nil {
		return err
	}
	var existing []string
	if g != nil {
		existing = g.StreamNames()
	}
	if !changesGroup(existing) {
		return nil
	}
	return c.core.Authority.AuthorizeReservedGroup(ctx, by.Principal, name.Namespace, name.Group, existing)
}
