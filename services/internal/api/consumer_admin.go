package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/access"
	"github.com/varve-io/varve/services/internal/group"
)

// ConsumerGroup is a group, as far as the caller may consume its streams.
type ConsumerGroup struct {
	Name       string // With its namespace, like the streams.
	Generation uint64
	Streams    []string
	Members    []Member
	Shards     []Progress // Only in a description.
}

// viewOf returns the part of a group that concerns the given streams. The group may be nil.
func viewOf(name group.Name, g *group.Group, streams []string) ConsumerGroup {
	out := ConsumerGroup{Name: name.String()}
	for _, stream := range streams {
		out.Streams = append(out.Streams, name.Stream(stream).String())
	}
	if g == nil {
		return out
	}
	out.Generation = g.Generation
	for _, m := range g.Members {
		a, _ := g.Assignment(m.ID)
		if member := memberOf(name, a, func(stream string) bool { return slices.Contains(streams, stream) }); len(member.Streams) > 0 {
			out.Members = append(out.Members, member)
		}
	}
	return out
}

// consumable returns the streams of a group that the caller may consume. The group may be nil.
func (s Consumers) consumable(ctx context.Context, p access.Principal, g *group.Group) (streams []string, _ error) {
	for i := 0; g != nil && i < len(g.Streams); i++ {
		// This charges no quota, so a namespace that is over its own cannot fail a list of all groups.
		err := s.opts.Authorizer.Authorize(ctx, p, access.Action{Verb: access.Consume, Namespace: g.Name.Namespace, Stream: g.Streams[i].Name})
		if err == nil {
			streams = append(streams, g.Streams[i].Name)
		} else if !errors.Is(err, meta.ErrDenied) {
			return nil, err
		}
	}
	return streams, nil
}

// groupSelection is a group and the streams that a request about it selects.
type groupSelection struct {
	name    group.Name
	group   *group.Group // Nil if the coordinator does not know it.
	streams []string
	targets []target // Of streams.
}

// selectGroup runs on the group's coordinator. A request that names no streams selects those of
// the group that the caller may consume.
func (s Consumers) selectGroup(ctx context.Context, p access.Principal, r GroupRef) (out groupSelection, err error) {
	if out.name, out.streams, err = s.authorizeGroup(ctx, p, r); err != nil {
		return out, err
	}
	if out.group, err = s.coordinator.Get(ctx, out.name); err != nil {
		return out, err
	}
	if len(out.streams) == 0 {
		if out.streams, err = s.consumable(ctx, p, out.group); err != nil {
			return out, err
		}
	}
	slices.Sort(out.streams)
	out.streams = slices.Compact(out.streams)
	for _, stream := range out.streams {
		t, err := s.resolveFresh(ctx, access.Describe, out.name.Stream(stream), 0)
		if err != nil {
			return out, err
		}
		out.targets = append(out.targets, t)
	}
	return out, nil
}

// requireExists fails unless the coordinator or one of the shards may know the group.
func (sel *groupSelection) requireExists(shards []Progress) error {
	switch {
	case sel.group != nil && slices.ContainsFunc(sel.group.Streams, func(s group.Stream) bool { return slices.Contains(sel.streams, s.Name) }),
		slices.ContainsFunc(shards, func(p Progress) bool { return p.Offset != nil || p.Unknown != "" }):
		return nil
	case len(sel.streams) == 0:
		return meta.Errorf(meta.ErrNotFound, "group %s does not exist, or never had members: `varve group list` lists the groups, and `varve group list STREAM` also those without members", sel.name)
	}
	stream := sel.name.Stream(sel.streams[0])
	return meta.Errorf(meta.ErrNotFound, "group %s has no position in %s: \"varve group list %[2]s\" lists the groups", sel.name.Group, stream)
}

// Describe returns a group's members, their assignments, and its progress in every shard.
func (s Consumers) Describe(ctx context.Context, p access.Principal, r GroupRef) (out ConsumerGroup, err error) {
	defer s.complete(ctx, &err)
	sel, err := s.selectGroup(ctx, p, r)
	if err != nil {
		return orForward(ctx, s.core, p, out, err, func(to Forwarder) (ConsumerGroup, error) { return to.DescribeGroup(ctx, r) })
	}
	out = viewOf(sel.name, sel.group, sel.streams)
	out.Shards = s.progressOfAll(ctx, p, sel.name, sel.targets)
	return out, sel.requireExists(out.Shards)
}

// Delete deletes a group in the selected streams, and returns the number of positions that it had.
// It is refused while a member reads one of the streams. After a failure it can be repeated,
// because the coordinator forgets the streams last.
func (s Consumers) Delete(ctx context.Context, p access.Principal, r GroupRef) (positions int, err error) {
	ctx = unthrottled(ctx)
	defer s.complete(ctx, &err)
	sel, err := s.selectGroup(ctx, p, r)
	if err != nil {
		return orForward(ctx, s.core, p, 0, err, func(to Forwarder) (int, error) { return to.DeleteGroup(ctx, r) })
	}
	for i := 0; sel.group != nil && i < len(sel.streams); i++ {
		if err := sel.group.RequireIdle(sel.streams[i]); err != nil {
			return 0, err
		}
	}
	shards := s.progressOfAll(ctx, p, sel.name, sel.targets)
	if err := sel.requireExists(shards); err != nil {
		return 0, err
	}
	for _, shard := range shards {
		if shard.Unknown != "" {
			return 0, meta.Errorf(meta.ErrUnavailable, "group %s was not deleted, because shard %d of stream %s cannot be read: %s", sel.name, shard.Shard, shard.Stream, shard.Unknown)
		}
		if shard.Offset != nil {
			positions++
		}
	}
	for _, t := range sel.targets { // Dead letters go first, so that a repeated call still finds their queue.
		if slices.ContainsFunc(shards, func(p Progress) bool { return p.Queue && p.Stream == t.Name.String() }) {
			if err := s.deleteDeadLetters(ctx, t.Name, t.Incarnation, sel.name.Group); err != nil {
				return 0, OutcomeUnknown(err)
			}
		}
	}
	// A shard without a position may still hold a stamp. One that holds neither stays asleep.
	_, err = inParallel(len(shards), func(i int) ([]Position, error) {
		return Groups(s).CommitPositions(withForwarding(ctx), p, CommitRequest{
			Stream: StreamRef{Name: shards[i].Stream, Incarnation: &shards[i].Incarnation}, Group: sel.name.Group,
			Commits: []Commit{{Shard: shards[i].Shard, Forget: true}},
		})
	})
	if err == nil {
		err = s.coordinator.Forget(ctx, sel.name, sel.streams)
	}
	if _, moved := errors.AsType[*meta.NotLeader](err); moved && !Classify(err).MayHaveApplied {
		// The coordinator's shard was hibernating, and has woken on another broker.
		_, err = orForward(ctx, s.core, p, 0, err, func(to Forwarder) (int, error) { return to.DeleteGroup(ctx, r) })
	}
	if err != nil {
		return 0, OutcomeUnknown(err)
	}
	return positions, nil
}

// ListGroupsRequest selects one page of the groups that have or had members.
type ListGroupsRequest struct {
	Namespace string // Empty selects all.
	PageToken string
	PageSize  uint32
	Partition *uint32 // If set, only the groups in this shard of the coordinators' log.
}

// List returns one page of groups in the order of their names, and the token of the next page,
// which is empty at the end. The list is complete or fails.
func (s Consumers) List(ctx context.Context, p access.Principal, r ListGroupsRequest) (_ []ConsumerGroup, next string, err error) {
	defer s.complete(ctx, &err)
	if r.Namespace == "" {
		err = s.opts.Authorizer.Authorize(ctx, p, access.Action{Verb: access.Describe})
	} else if err = s.authorizeNamespace(ctx, p, access.Describe, r.Namespace); err == nil && r.Partition == nil {
		_, err = s.catalog.Namespace(ctx, r.Namespace)
	}
	if err != nil {
		return nil, "", err
	}
	size, err := listSize("page size", r.PageSize)
	if err != nil {
		return nil, "", err
	}
	var after group.Name
	if r.PageToken != "" {
		if after, err = group.ParseName(r.PageToken); err != nil {
			return nil, "", fmt.Errorf("page token: %w", err)
		}
	}
	first, count := uint32(0), group.Partitions
	if r.Partition != nil {
		if first, count = *r.Partition, 1; first >= group.Partitions {
			return nil, "", meta.Invalidf("partition %d is too large: the maximum is %d", first, group.Partitions-1)
		}
	}
	parts, err := inParallel(count, func(i int) ([]ConsumerGroup, error) {
		one := r
		one.Partition = new(first + uint32(i))
		groups, err := s.listPartition(ctx, p, one, after, size)
		return orForward(ctx, s.core, p, groups, err, func(to Forwarder) ([]ConsumerGroup, error) { return to.ListGroups(ctx, one) })
	})
	if err != nil {
		return nil, "", err
	}
	groups := slices.Concat(parts...)
	slices.SortFunc(groups, func(a, b ConsumerGroup) int {
		x, _ := group.ParseName(a.Name) // A coordinator has parsed both before.
		y, _ := group.ParseName(b.Name)
		return x.Compare(y)
	})
	if len(groups) < size {
		return groups, "", nil
	}
	return groups[:size], groups[size-1].Name, nil
}

func (s Consumers) listPartition(ctx context.Context, p access.Principal, r ListGroupsRequest, after group.Name, size int) (out []ConsumerGroup, _ error) {
	visible, err := s.namespaceFilter(ctx, p)
	if err != nil {
		return nil, err
	}
	match := func(n group.Name) bool { // Each match costs reads of the catalog.
		return (r.Namespace == "" || n.Namespace == r.Namespace) && n.Compare(after) > 0 && visible(n.Namespace)
	}
	var refused error
	err = s.coordinator.List(ctx, *r.Partition, match, func(g *group.Group) bool {
		var streams []string
		if streams, refused = s.consumable(ctx, p, g); len(streams) > 0 {
			out = append(out, viewOf(g.Name, g, streams))
		}
		return refused == nil && len(out) < size
	})
	return out, cmp.Or(err, refused)
}
