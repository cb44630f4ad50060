package groupapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/security/access"
)

// ConsumerGroup is a group, as far as the caller may consume its streams.
type ConsumerGroup struct {
	Name       string // With its namespace, like the streams.
	Generation uint64
	Streams    []string
	Members    []Member
	Shards     []Progress // Only in a description.
}

// viewOf returns the part of a group that concerns the given streams. With whole, it also has the
// classic members that read none of them. The group may be nil.
func viewOf(name group.Name, g *group.Group, streams []string, whole bool) ConsumerGroup {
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
	for _, m := range g.ClassicMembers() {
		if member := classicMemberOf(g, &m, streams); whole || len(member.Streams) > 0 {
			out.Members = append(out.Members, member)
		}
	}
	return out
}

// classicMemberOf converts a member, as far as it reads the given streams, which are sorted.
func classicMemberOf(g *group.Group, m *group.ClassicMember, streams []string) Member {
	out := Member{ID: m.ID, Client: fmt.Sprintf("Kafka client %s at %s", m.Client, m.Host), Generation: g.Generation, SessionTimeout: m.SessionTimeout}
	for _, name := range m.Streams {
		if _, visible := slices.BinarySearch(streams, name); !visible {
			continue
		}
		full := g.Name.Stream(name).String()
		out.Streams, out.Incarnations = append(out.Streams, full), append(out.Incarnations, g.Incarnation(name))
		out.InitialShards = append(out.InitialShards, g.InitialShards(name))
		for _, shard := range m.Share.Shards[name] {
			out.Assigned = append(out.Assigned, Grant{full, shard, g.Generation})
		}
	}
	return out
}

// mayConsume reports whether the caller may consume a stream in a group or, if the stream is empty, the whole
// namespace. It charges no quota, so a namespace that is over its own cannot fail a list of all groups.
func (c *state) mayConsume(ctx context.Context, by api.Caller, name group.Name, stream string) (bool, error) {
	err := c.core.Authorize(ctx, by, access.Action{Verb: access.Consume, Namespace: name.Namespace, Stream: stream})
	if errors.Is(err, meta.ErrDenied) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	rights, err := c.core.Authority.GroupRights(ctx, by.Principal, name.Namespace)
	if err != nil {
		return false, err
	}
	return rights.MayUseOn(stream, name.Group), nil
}

// hasScopeFor reports whether a group scope of the caller includes a group.
func (c *state) hasScopeFor(ctx context.Context, by api.Caller, name group.Name) bool {
	rights, err := c.core.Authority.GroupRights(ctx, by.Principal, name.Namespace)
	return err == nil && rights.HasScopeFor(name.Group)
}

// consumable returns the streams of a group that the caller may consume, sorted. A classic group
// need not have any, so whole reports whether it is one and the caller may consume its namespace,
// or has a scope for the group and may consume all its streams. The group may be nil.
func (c *state) consumable(ctx context.Context, by api.Caller, g *group.Group) (streams []string, whole bool, err error) {
	if g == nil {
		return nil, false, nil
	}
	if g.Classic != nil {
		if whole, err = c.mayConsume(ctx, by, g.Name, ""); err != nil {
			return nil, false, err
		}
	}
	names := g.StreamNames()
	for _, name := range names {
		if ok, err := c.mayConsume(ctx, by, g.Name, name); err != nil {
			return nil, false, err
		} else if ok {
			streams = append(streams, name)
		}
	}
	if g.Classic != nil && !whole && len(streams) == len(names) {
		whole = c.hasScopeFor(ctx, by, g.Name)
	}
	return streams, whole, nil
}

// groupSelection is a group and the streams that a request about it selects.
type groupSelection struct {
	name    group.Name
	group   *group.Group // Nil if the coordinator does not know it.
	streams []string
	targets []api.Target // Of those streams that exist.
	whole   bool         // The request selects all of a classic group.
}

// selectGroup runs on the group's coordinator. A request that names no streams selects those of
// the group that the caller may consume.
func (s Consumers) selectGroup(ctx context.Context, by api.Caller, r GroupRef) (out groupSelection, err error) {
	if out.name, out.streams, err = s.authorizeGroup(ctx, by, r); err != nil {
		return out, err
	}
	if out.group, err = s.coordinator.Get(ctx, out.name); err != nil {
		return out, err
	}
	named := len(out.streams) > 0
	if !named {
		if out.streams, out.whole, err = s.consumable(ctx, by, out.group); err != nil {
			return out, err
		}
	}
	slices.Sort(out.streams)
	out.streams = slices.Compact(out.streams)
	for _, stream := range out.streams {
		t, err := s.core.ResolveFresh(ctx, by, access.Describe, out.name.Stream(stream), 0)
		if errors.Is(err, meta.ErrNotFound) && !named && out.group.Classic != nil {
			continue // A classic member may subscribe to a stream that does not exist.
		} else if err != nil {
			return out, err
		}
		out.targets = append(out.targets, t)
	}
	return out, nil
}

// requireExists fails unless the coordinator or one of the shards may know the group.
func (sel *groupSelection) requireExists(shards []Progress) error {
	switch {
	case sel.whole, sel.group != nil && slices.ContainsFunc(sel.group.StreamNames(), func(s string) bool { return slices.Contains(sel.streams, s) }),
		slices.ContainsFunc(shards, func(p Progress) bool { return p.Offset != nil || p.Unknown != "" }):
		return nil
	case len(sel.streams) == 0:
		return meta.Errorf(meta.ErrNotFound, "group %s does not exist, or never had members: `varve group list` lists the groups, and `varve group list STREAM` also those without members", sel.name)
	}
	stream := sel.name.Stream(sel.streams[0])
	return meta.Errorf(meta.ErrNotFound, "group %s has no position in %s: \"varve group list %[2]s\" lists the groups", sel.name.Group, stream)
}

// Describe returns a group's members, their assignments, and its progress in every shard.
func (s Consumers) Describe(ctx context.Context, by api.Caller, r GroupRef) (out ConsumerGroup, err error) {
	defer s.core.Complete(ctx, &err)
	sel, err := s.selectGroup(ctx, by, r)
	if err != nil {
		return api.OrForward(s.core, by, out, err, func(to Forwarder) (ConsumerGroup, error) { return to.DescribeGroup(ctx, r) })
	}
	out = viewOf(sel.name, sel.group, sel.streams, sel.whole)
	out.Shards = s.progressOfAll(ctx, by, sel.name, sel.targets)
	s.addFinished(ctx, sel.group, out.Shards)
	return out, sel.requireExists(out.Shards)
}

func errHasMembers(name group.Name) error {
	return meta.Errorf(group.ErrInUse, "group %s has members: stop them first; a member that has crashed is removed after its session timeout", name)
}

// Delete deletes a group in the selected streams, and returns the number of positions that it had.
// It is refused while a member reads one of the streams. After a failure it can be repeated,
// because the coordinator forgets the streams last. It deletes a queue only on a stream that r names.
func (s Consumers) Delete(ctx context.Context, by api.Caller, r GroupRef) (positions int, err error) {
	by = by.Unthrottled()
	defer s.core.Complete(ctx, &err)
	sel, err := s.selectGroup(ctx, by, r)
	if sel.name != (group.Name{}) {
		access.Changes(ctx, sel.name.String())
	}
	if err != nil {
		return api.OrForward(s.core, by, 0, err, func(to Forwarder) (int, error) { return to.DeleteGroup(ctx, r) })
	}
	for i := 0; sel.group != nil && i < len(sel.streams); i++ {
		if err := sel.group.RequireIdle(sel.streams[i]); err != nil {
			return 0, err
		}
	}
	if sel.whole && len(sel.group.ClassicMembers()) > 0 {
		return 0, errHasMembers(sel.name)
	}
	if err := s.commits.await(ctx, sel.name); err != nil {
		return 0, err
	}
	shards := s.progressOfAll(ctx, by, sel.name, sel.targets)
	if err := sel.requireExists(shards); err != nil {
		return 0, cmp.Or(s.awaitEarlierQueueDeletes(ctx, r, &sel), err)
	}
	if err := s.authorizeDelete(ctx, by, &sel); err != nil {
		return 0, err
	}
	if len(r.Streams) == 0 { // The coordinator also knows the streams on which a queue has refused the group's commits.
		shards = slices.DeleteFunc(shards, func(p Progress) bool { return p.Queue })
	}
	for _, shard := range shards {
		if shard.Unknown != "" {
			return 0, meta.Errorf(meta.ErrUnavailable, "group %s was not deleted, because shard %d of stream %s cannot be read: %s", sel.name, shard.Shard, shard.Stream, shard.Unknown)
		}
		if shard.Offset != nil {
			positions++
		}
	}
	var queues []queue.Ref
	for _, t := range sel.targets {
		if slices.ContainsFunc(shards, func(p Progress) bool { return p.Queue && p.Stream == t.Name.String() }) {
			q := queue.Ref{Stream: t.Name, Incarnation: t.Incarnation, Shards: t.Shards, Group: sel.name.Group}
			if err := s.queues.AuthorizeQueueDelete(ctx, by, q); err != nil {
				return 0, err
			}
			queues = append(queues, q)
		}
	}
	defer s.saveGroup(ctx, sel.name, sel.targets)
	for _, q := range queues { // Dead letters go first, so that a repeated call still finds their queue.
		if err := s.core.DeleteDeadLetters(ctx, q.Stream, q.Incarnation, q.Group); err != nil {
			return 0, api.OutcomeUnknown(err)
		}
		// A running worker stops when the first shard lacks the queue. Until then it creates what is missing.
		first := CommitRequest{
			Stream: api.StreamRef{Name: q.Stream.String(), Incarnation: &q.Incarnation}, Group: q.Group, Commits: []Commit{{Forget: true}},
		}
		if _, err := Groups(s).commitPositions(ctx, by.WithForwarding(), first, false); err != nil {
			return 0, api.OutcomeUnknown(err)
		}
		_ = s.core.DeleteDeadLetters(ctx, q.Stream, q.Incarnation, q.Group) // What such a worker has created is empty.
	}
	// A shard without a position may still hold a stamp. One that holds neither stays asleep.
	_, err = api.InParallel(len(shards), func(i int) ([]Position, error) {
		return Groups(s).commitPositions(ctx, by.WithForwarding(), CommitRequest{
			Stream: api.StreamRef{Name: shards[i].Stream, Incarnation: &shards[i].Incarnation}, Group: sel.name.Group,
			Commits: []Commit{{Shard: shards[i].Shard, Forget: true}},
		}, false)
	})
	if err == nil {
		err = s.coordinator.Forget(ctx, sel.name, sel.streams)
	}
	if _, moved := errors.AsType[*meta.NotLeader](err); moved && !api.Classify(err).MayHaveApplied {
		// The coordinator's shard was hibernating, and has woken on another broker.
		_, err = api.OrForward(s.core, by, 0, err, func(to Forwarder) (int, error) { return to.DeleteGroup(ctx, r) })
	}
	if err != nil {
		return 0, api.OutcomeUnknown(err)
	}
	for _, q := range queues {
		if err := s.queues.AwaitQueueDelete(ctx, q); err != nil {
			return 0, err
		}
	}
	return positions, nil
}

// awaitEarlierQueueDeletes precedes the answer "not found", because the request may repeat the delete of a queue.
func (s Consumers) awaitEarlierQueueDeletes(ctx context.Context, r GroupRef, sel *groupSelection) error {
	if len(r.Streams) == 0 {
		return nil
	}
	for _, t := range sel.targets {
		q := queue.Ref{Stream: t.Name, Incarnation: t.Incarnation, Shards: t.Shards, Group: sel.name.Group}
		if err := s.queues.AwaitQueueDelete(ctx, q); err != nil {
			return err
		}
	}
	return nil
}

// saveGroup archives a group's streams, and its shard of the coordinators' log.
func (s Consumers) saveGroup(ctx context.Context, name group.Name, streams []api.Target) {
	var ids []meta.ShardID
	if log := s.groupLog.Row.Load(); log != nil {
		ids = append(ids, log.Shard(name.Partition()))
	}
	for i := range streams {
		ids = append(ids, s.core.ServedShards(ctx, streams[i].StreamRow)...)
	}
	s.core.SaveShards(ctx, ids...)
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
func (s Consumers) List(ctx context.Context, by api.Caller, r ListGroupsRequest) (_ []ConsumerGroup, next string, err error) {
	defer s.core.Complete(ctx, &err)
	if r.Namespace == "" {
		err = s.core.Authorize(ctx, by, access.Action{Verb: access.Describe})
	} else if err = s.core.AuthorizeNamespace(ctx, by, access.Describe, r.Namespace); err == nil && r.Partition == nil {
		_, err = s.catalog.Namespace(ctx, r.Namespace)
	}
	if err != nil {
		return nil, "", err
	}
	size, err := api.ListSize("page size", r.PageSize)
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
	parts, err := api.InParallel(count, func(i int) ([]ConsumerGroup, error) {
		one := r
		one.Partition = new(first + uint32(i))
		groups, err := s.listPartition(ctx, by, one, after, size)
		return api.OrForward(s.core, by, groups, err, func(to Forwarder) ([]ConsumerGroup, error) { return to.ListGroups(ctx, one) })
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

func (s Consumers) listPartition(ctx context.Context, by api.Caller, r ListGroupsRequest, after group.Name, size int) (out []ConsumerGroup, _ error) {
	visible, err := s.core.NamespaceFilter(ctx, by)
	if err != nil {
		return nil, err
	}
	match := func(n group.Name) bool { // Each match costs reads of the catalog.
		return (r.Namespace == "" || n.Namespace == r.Namespace) && n.Compare(after) > 0 && visible(n.Namespace)
	}
	var refused error
	err = s.coordinator.List(ctx, *r.Partition, match, func(g *group.Group) bool {
		var usable func(string) bool
		if usable, refused = s.core.GroupFilter(ctx, by, g.Name.Namespace); refused != nil {
			return false
		}
		if !usable(g.Name.Group) {
			return true
		}
		var streams []string
		var whole bool
		if streams, whole, refused = s.consumable(ctx, by, g); whole || len(streams) > 0 {
			out = append(out, viewOf(g.Name, g, streams, whole))
		}
		return refused == nil && len(out) < size
	})
	return out, cmp.Or(err, refused)
}
