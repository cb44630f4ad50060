package groupapi

import (
	"context"
	"slices"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
)

// This file guards the changes that only an owner of a group may make; see [api.Core.AuthorizeGroupOwner].

// authorizeDelete refuses a delete before it has changed any stream.
func (s Consumers) authorizeDelete(ctx context.Context, by api.Caller, sel *groupSelection) error {
	streams := sel.streams
	if len(streams) == 0 {
		streams = []string{""}
	}
	for _, stream := range streams {
		if err := s.core.AuthorizeGroupOwner(ctx, by, sel.name.Stream(stream), sel.name.Group); err != nil {
			return err
		}
	}
	return nil
}

// resetByOutsider returns the streams on which a commit that names no member would reset a group that the caller does not own.
func (s Classic) resetByOutsider(ctx context.Context, by api.Caller, name GroupName, streams []group.StreamState, transactional bool) ([]group.StreamState, error) {
	rights, err := s.core.Authority.GroupRights(ctx, by.Principal, name.Namespace)
	if err != nil {
		return nil, err
	}
	reset := slices.DeleteFunc(slices.Clone(streams), func(stream group.StreamState) bool { return rights.Owns(stream.Name, name.Group) })
	if len(reset) == 0 {
		return nil, nil
	}
	g, err := s.coordinator.View(ctx, name)
	if err != nil {
		return nil, err
	}
	if !hasHadMembers(g) { // This is the ordinary commit of a consumer that assigns itself partitions.
		return nil, nil
	}
	if transactional { // The producers of some clients do not name the member for which they commit.
		reset = slices.DeleteFunc(reset, func(stream group.StreamState) bool { return g.RequireIdle(stream.Name) != nil })
	}
	return reset, nil
}

// hasHadMembers accepts nil for a group that does not exist.
func hasHadMembers(g *group.Group) bool {
	if g == nil {
		return false
	}
	return g.Classic == nil || g.Classic.Type != ""
}

// keepOwned returns the streams on which the caller owns a group, and refuses the positions in the others.
func (s Classic) keepOwned(ctx context.Context, by api.Caller, name GroupName, streams []group.StreamState, positions []ClassicPosition) []group.StreamState {
	refusals := map[string]error{}
	for _, stream := range streams {
		refusals[stream.Name] = s.core.AuthorizeGroupOwner(ctx, by, name.Stream(stream.Name), name.Group)
	}
	for i := range positions {
		if at := &positions[i]; at.Err == nil {
			at.Err = refusals[at.Stream]
		}
	}
	return slices.DeleteFunc(streams, func(stream group.StreamState) bool { return refusals[stream.Name] != nil })
}
