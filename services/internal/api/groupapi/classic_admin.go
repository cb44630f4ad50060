package groupapi

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/security/access"
)

// ClassicGroup is a group in the terms of the classic protocol.
type ClassicGroup struct {
	Name string // Within its namespace.
	// Native is set if the group has the native protocol. It then has no type, and its members have
	// streams and shards but neither offers nor data.
	Native bool
	// Incremental is set, as well as Native, if the group has that protocol.
	Incremental *group.Group
	group.ClassicState
}

func (s Classic) view(ctx context.Context, name GroupName) (*group.Group, error) {
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	return s.coordinator.View(ctx, name)
}

// reveal returns [ErrNoGroup] unless the caller may see all members.
func (s Classic) reveal(ctx context.Context, by api.Caller, name GroupName, members []ClassicMember) error {
	err := s.guard(ctx, by, name)(members)
	if errors.Is(err, meta.ErrDenied) {
		return ErrNoGroup
	}
	return err
}

// show returns what the caller may see of a group, which may be nil. To a caller that may see
// nothing, the group does not exist: the error is then [ErrNoGroup].
func (s Classic) show(ctx context.Context, by api.Caller, g *group.Group) (ClassicGroup, error) {
	if members := g.ClassicMembers(); len(members) > 0 {
		if err := s.reveal(ctx, by, g.Name, members); err != nil {
			return ClassicGroup{}, err
		}
		return ClassicGroup{Name: g.Name.Group, ClassicState: *g.Classic}, nil
	}
	if len(g.IncrementalMembers()) > 0 {
		return s.showIncremental(ctx, by, g)
	}
	streams, whole, err := s.consumable(ctx, by, g)
	switch {
	case err != nil:
		return ClassicGroup{}, err
	case !whole && len(streams) == 0:
		return ClassicGroup{}, ErrNoGroup
	case g.Classic != nil:
		return ClassicGroup{Name: g.Name.Group, ClassicState: *g.Classic}, nil
	}
	out := ClassicGroup{Name: g.Name.Group, Native: true, ClassicState: group.ClassicState{Phase: GroupEmpty}}
	if g.Protocol == group.Incremental {
		out.Incremental = g
	}
	for _, m := range g.Members {
		member := ClassicMember{ID: m.ID, Client: m.Client, Share: Share{Shards: map[string][]uint32{}}}
		member.Streams = slices.DeleteFunc(slices.Clone(m.Streams), func(name string) bool { return !slices.Contains(streams, name) })
		a, _ := g.Assignment(m.ID)
		for _, grant := range slices.Concat(a.Assigned, a.Revoked) {
			if slices.Contains(member.Streams, grant.Stream) {
				member.Share.Shards[grant.Stream] = append(member.Share.Shards[grant.Stream], grant.Shard)
			}
		}
		if len(member.Streams) > 0 {
			out.Phase, out.Members = GroupStable, append(out.Members, member)
		}
	}
	return out, nil
}

// Describe returns a group and its members, or [ErrNoGroup].
func (s Classic) Describe(ctx context.Context, by api.Caller, name GroupName) (ClassicGroup, error) {
	if err := s.authorizeClassic(ctx, by, name); err != nil {
		return ClassicGroup{}, err
	}
	g, err := s.view(ctx, name)
	if err != nil {
		return ClassicGroup{}, err
	}
	return s.show(ctx, by, g)
}

// List returns the groups of a namespace for which [Classic.Locate] names this broker, by name.
func (s Classic) List(ctx context.Context, by api.Caller, namespace string) ([]ClassicGroup, error) {
	if err := s.core.AuthorizeNamespace(ctx, by, access.Describe, namespace); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	usable, err := s.core.GroupFilter(ctx, by, namespace)
	if err != nil {
		return nil, err
	}
	parts, err := api.InParallel(group.Partitions, func(i int) ([]*group.Group, error) {
		switch leader, err := s.groupLog.Leader(ctx, uint32(i), false); {
		case errors.Is(err, meta.ErrNotFound):
			return nil, nil
		case err != nil || leader != s.core.Self().Broker:
			return nil, err
		}
		return s.coordinator.Views(ctx, uint32(i), namespace)
	})
	if err != nil {
		return nil, err
	}
	var out []ClassicGroup
	for _, g := range slices.Concat(parts...) {
		if !usable(g.Name.Group) {
			continue
		}
		if shown, err := s.show(ctx, by, g); err == nil {
			out = append(out, shown)
		} else if !errors.Is(err, ErrNoGroup) {
			return nil, err
		}
	}
	slices.SortFunc(out, func(a, b ClassicGroup) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// Delete is [Consumers.Delete] for all streams that the caller may consume. It is refused while
// the group has members.
func (s Classic) Delete(ctx context.Context, by api.Caller, name GroupName) error {
	by = by.Unthrottled()
	g, err := s.Describe(ctx, by, name)
	if err != nil {
		return err
	}
	if len(g.Members) > 0 {
		return errHasMembers(name)
	}
	_, err = Consumers(s).Delete(ctx, by, GroupRef{Group: name.String()})
	return err
}
