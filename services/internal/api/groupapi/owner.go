package groupapi

import (
	"context"
	"slices"

	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/group"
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

// hasHadMembers reports whether a commit from outside a group is a reset. In a group that never had members, it is the
// ordinary commit of a consumer that assigns itself partitions.
func (s Classic) hasHadMembers(ctx context.Context, name GroupName) (bool, error) {
	g, err := s.coordinator.View(ctx, name)
	if err != nil {
		return false, err
	}
	if g == nil {
		return false, nil
	}
	return g.Classic == nil || g.Classic.Type != "", nil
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
