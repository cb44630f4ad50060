package groupapi

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/entry"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/transactionapi"
	"github.com/varve-io/varve/services/internal/feature/group"
	"github.com/varve-io/varve/services/internal/security/access"
)

// ClassicPosition is a group's position in one shard of a request. An operation passes over one
// that has an error already, and sets the error of each that it cannot serve.
type ClassicPosition struct {
	Stream string // Within the group's namespace.
	Shard  uint32
	// Incarnation, unless it is 0, is the only one that the position may belong to.
	Incarnation meta.Incarnation
	StoredPosition
	Err error

	id    meta.ShardID
	begin *transactionapi.Marker
}

// ID returns the shard that an operation has found for the position.
func (at *ClassicPosition) ID() meta.ShardID { return at.id }

func (at *ClassicPosition) excludes(t *api.Target) bool {
	return at.Incarnation != 0 && at.Incarnation != t.Incarnation
}

// resolvePositions authorizes each position and finds its shard. It returns the streams that it found.
func (s Classic) resolvePositions(ctx context.Context, by api.Caller, name GroupName, positions []ClassicPosition, fresh bool) (streams []group.StreamState) {
	var names []string
	byStream := map[string][]*ClassicPosition{}
	for i := range positions {
		if at := &positions[i]; at.Err == nil {
			if byStream[at.Stream] == nil {
				names = append(names, at.Stream)
			}
			byStream[at.Stream] = append(byStream[at.Stream], at)
		}
	}
	streams, _ = api.InParallel(len(names), func(i int) (state group.StreamState, _ error) { // No call returns an error.
		wanted := byStream[names[i]]
		t, err := s.findPositions(ctx, by, name, names[i], wanted, fresh)
		for _, at := range wanted {
			if at.Err = err; err == nil && at.excludes(&t) {
				at.Err = &api.StreamDeleted{Stream: t.Name, Asked: at.Incarnation, Current: t.Incarnation}
			} else if err == nil && at.Shard >= t.Shards {
				at.Err = meta.Errorf(meta.ErrNotFound, "stream %s has no shard %d", t.Name, at.Shard)
			} else if err == nil {
				at.id, state = t.Shard(at.Shard), group.StreamState{Name: at.Stream, Incarnation: t.Incarnation, Shards: t.Shards}
			}
		}
		return state, nil
	})
	return slices.DeleteFunc(streams, func(s group.StreamState) bool { return s.Name == "" })
}

func (s Classic) findPositions(ctx context.Context, by api.Caller, of GroupName, stream string, wanted []*ClassicPosition, fresh bool) (api.Target, error) {
	name := of.Stream(stream)
	if err := name.Validate(); err != nil {
		return api.Target{}, err
	}
	if err := s.core.Authorize(ctx, by, access.Action{Verb: access.Consume, Namespace: name.Namespace, Stream: name.Name}); err != nil {
		return api.Target{}, err
	}
	if err := s.core.AuthorizeGroupOn(ctx, by, name, of.Group); err != nil {
		return api.Target{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, api.ShardCallTimeout)
	defer cancel()
	if !fresh {
		t, err := s.core.Resolve(ctx, by, access.Describe, name, 0)
		if err != nil || !slices.ContainsFunc(wanted, func(at *ClassicPosition) bool { return at.Shard >= t.Shards || at.excludes(&t) }) {
			return t, err
		}
	}
	return s.core.ResolveFresh(ctx, by, access.Describe, name, 0)
}

// callAll runs a call for each shard that has no error yet. Where a shard is named twice, the last
// position counts.
func (s Classic) callAll(ctx context.Context, name GroupName, t Ticket, positions []ClassicPosition) {
	var calls []*ClassicPosition
	last := map[meta.ShardID]*ClassicPosition{}
	for i := range slices.Backward(positions) {
		if at := &positions[i]; at.Err == nil && last[at.id] == nil {
			last[at.id], calls = at, append(calls, at)
		}
	}
	_, _ = api.InParallel(len(calls), func(i int) (struct{}, error) { // No call returns an error.
		at := calls[i]
		stored, err := s.callLeader(ctx, GroupShardCall{Shard: at.id, Group: name.Group, Ticket: t, Position: at.StoredPosition, Begin: at.begin})
		if at.Err = err; t.Sequence == 0 {
			at.StoredPosition = stored
		}
		return struct{}{}, nil
	})
	for i := range positions {
		if at := &positions[i]; at.Err == nil {
			*at = *last[at.id]
		}
	}
}

// Commit stores positions, or removes those that have no offset. They may be behind the current
// ones, or beyond the tail. Of two commits that the coordinator has allowed, the earlier one never
// replaces the later. If the result is an error, it applies to the positions that have none.
func (s Classic) Commit(ctx context.Context, by api.Caller, caller ClassicCaller, positions []ClassicPosition) error {
	return s.CommitIn(ctx, by, caller, positions, nil)
}

// CommitIn is [Classic.Commit] as a part of a transaction, unless join is nil. The operation sets its shards.
func (s Classic) CommitIn(ctx context.Context, by api.Caller, caller ClassicCaller, positions []ClassicPosition, join *transactionapi.JoinTransactionRequest) error {
	if err := s.authorizeClassic(ctx, by, caller.Group); err != nil {
		return err
	}
	for i := range positions {
		if at := &positions[i]; at.Err == nil && len(at.Metadata) > entry.MaxMetadata {
			at.Err = meta.Errorf(ErrMetadataTooLarge, "the metadata for shard %d has %d bytes: the maximum is %d", at.Shard, len(at.Metadata), entry.MaxMetadata)
		}
	}
	earlier, end := s.commits.begin(caller.Group, caller.Member)
	defer end()
	// A client that gives up must not end the wait for a commit that is still under way.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), api.CoordinatorTimeout)
	defer cancel()
	if err := cmp.Or(awaitAll(ctx, earlier), s.refuseWhileEvicting(caller.Group)); err != nil {
		return err
	}
	// The cache may have a stream that was deleted, and its name may be in use again.
	err := s.commit(ctx, by, caller, positions, join, false)
	if errors.Is(err, meta.ErrDeleted) {
		err = s.commit(ctx, by, caller, positions, join, true)
	}
	var places []int
	var again []ClassicPosition
	for i, at := range positions {
		if at.id != (meta.ShardID{}) && api.IsGone(at.Err) {
			at.Err = nil
			places, again = append(places, i), append(again, at)
		}
	}
	if err == nil && len(again) > 0 && s.commit(ctx, by, caller, again, join, true) == nil {
		for i, place := range places {
			positions[place] = again[i]
		}
	}
	return err
}

func (s Classic) commit(ctx context.Context, by api.Caller, caller ClassicCaller, positions []ClassicPosition, join *transactionapi.JoinTransactionRequest, fresh bool) error {
	streams := s.resolvePositions(ctx, by, caller.Group, positions, fresh)
	if caller.Generation < 0 {
		reset, err := s.resetByOutsider(ctx, by, caller.Group, streams, join != nil)
		if err != nil {
			return err
		}
		if len(reset) > 0 && join != nil { // A transaction must not go on with only some of its positions.
			return s.core.AuthorizeGroupOwner(ctx, by, caller.Group.Stream(reset[0].Name), caller.Group.Group)
		}
		if len(reset) > 0 {
			streams = s.keepOwned(ctx, by, caller.Group, streams, positions)
		}
	}
	if len(streams) == 0 {
		return nil
	}
	if err := s.authorizeCommit(ctx, by, caller.Group, streams); err != nil {
		return err
	}
	r := group.ClassicCommit{ClassicCaller: caller, Streams: streams, Transactional: join != nil}
	for i := range positions {
		if at := &positions[i]; at.Err == nil {
			r.Shards = append(r.Shards, group.Grant{Stream: at.Stream, Shard: at.Shard})
		}
	}
	t, err := withGroupSpace(ctx, s, caller.Group, func() (Ticket, error) { return s.coordinator.CommitClassic(ctx, r) })
	if err == nil && join != nil {
		err = s.joinPositions(ctx, by, *join, positions)
	}
	if err != nil {
		return err
	}
	s.callAll(ctx, caller.Group, t, positions)
	s.evictFor(ctx, caller.Group, t, positions)
	if t.Reset && s.core.IsOccasional(caller.Group) {
		s.savePositions(ctx, positions)
	}
	if join != nil { // Under another coordinator, the next owner may have read the old position before this one was stored.
		_, err = s.coordinator.CommitClassic(ctx, r)
	}
	return err
}

func (s Classic) joinPositions(ctx context.Context, by api.Caller, join transactionapi.JoinTransactionRequest, positions []ClassicPosition) error {
	for _, at := range positions {
		if at.Err == nil {
			join.Shards = append(join.Shards, transactionapi.TransactionShard{ShardRef: api.RefOf(at.id), Consumes: true})
		}
	}
	begin, err := s.transactions.JoinFor(ctx, by, join)
	for i := range positions {
		positions[i].begin = begin
	}
	if api.IsGone(err) {
		return meta.Errorf(meta.ErrDeleted, "%v", err)
	}
	return err
}

// Positions fills in a group's positions. A stream or a shard that does not exist has none, and a
// position has an error only if the caller may not consume it, or has named a deleted incarnation. If a shard
// cannot be read, the operation fails. It wakes no shard.
//
// With all, it ignores the list and returns the positions in the streams that the coordinator
// knows of the group, as far as the caller may consume them.
func (s Classic) Positions(ctx context.Context, by api.Caller, name GroupName, positions []ClassicPosition, all bool) ([]ClassicPosition, error) {
	if err := s.authorizeClassic(ctx, by, name); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.commits.await(ctx, name), s.refuseWhileEvicting(name)); err != nil {
		return nil, err
	}
	asking, cancel := context.WithTimeout(ctx, api.CoordinatorTimeout)
	defer cancel()
	g, firstNew, err := s.coordinator.ViewGrowth(asking, name)
	if err == nil && all {
		positions, err = s.allShards(ctx, by, g)
	}
	if err != nil {
		return nil, err
	}
	s.resolvePositions(ctx, by, name, positions, !all)
	s.callAll(ctx, name, Ticket{}, positions)
	for i := range positions {
		at := &positions[i]
		if at.Err == nil {
			if !all && at.Offset == nil && addedSince(g, firstNew, at) {
				at.Offset = new(meta.Offset)
			}
			continue
		}
		switch class := api.Classify(at.Err).Class; {
		case class == api.ClassNotLeader, // This broker is still the coordinator.
			class == api.ClassNotFound && at.id != meta.ShardID{}: // The shard exists, so the bucket may lack its state.
			return nil, meta.Errorf(meta.ErrUnavailable, "shard %s: %v", at.id, at.Err)
		case at.Incarnation != 0 && errors.Is(at.Err, meta.ErrDeleted):
		case api.IsGone(at.Err):
			at.Err = nil
		case !errors.Is(at.Err, meta.ErrDenied):
			return nil, at.Err
		}
	}
	if all {
		positions = slices.DeleteFunc(positions, func(at ClassicPosition) bool { return at.Offset == nil && !at.Pending })
	}
	return positions, nil
}

// addedSince reports whether members are about to read a shard that was added after their group began to
// read its stream. Without a position, a client would by default skip the records that it has so far.
func addedSince(g *group.Group, firstNew map[string]uint32, at *ClassicPosition) bool {
	switch {
	case len(g.ClassicMembers())+len(g.IncrementalMembers()) == 0:
		return false
	case g.Incarnation(at.Stream) == at.id.Incarnation && g.InitialShards(at.Stream) <= at.Shard:
		return true
	}
	first, grown := firstNew[at.Stream] // The group's first commit may follow the growth.
	return grown && at.Shard >= first
}

// allShards lists the shards of a group's streams that the caller may consume. The group may be nil.
func (s Classic) allShards(ctx context.Context, by api.Caller, g *group.Group) (positions []ClassicPosition, _ error) {
	names, _, err := s.consumable(ctx, by, g)
	if err != nil {
		return nil, err
	}
	targets, err := api.InParallel(len(names), func(i int) (api.Target, error) {
		t, err := s.findPositions(ctx, by, g.Name, names[i], nil, true)
		if api.IsGone(err) {
			return api.Target{}, nil
		}
		return t, err
	})
	for i, t := range targets {
		for shard := range t.Shards {
			positions = append(positions, ClassicPosition{Stream: names[i], Shard: shard})
		}
	}
	return positions, err
}

// DeletePositions removes positions of a group. Those in a stream that a member reads get an error
// of [api.ClassGroupInUse], and so does the operation if that is not known of all members.
func (s Classic) DeletePositions(ctx context.Context, by api.Caller, name GroupName, positions []ClassicPosition) error {
	if _, err := s.Describe(ctx, by, name); err != nil {
		return err
	}
	access.Changes(ctx, name.String())
	_, end := s.commits.begin(name, "")
	defer end()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), api.CoordinatorTimeout)
	defer cancel()
	streams := s.resolvePositions(ctx, by, name, positions, true)
	streams = s.keepOwned(ctx, by, name, streams, positions)
	inUse := map[string]error{}
	t, err := s.coordinator.TicketIf(ctx, name, func(g *group.Group) error {
		if _, known := group.Subscriptions(g.ClassicMembers()); !known {
			return errHasMembers(name)
		}
		for _, stream := range streams {
			inUse[stream.Name] = g.RequireIdle(stream.Name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i := range positions {
		if at := &positions[i]; at.Err == nil {
			at.StoredPosition, at.Err = StoredPosition{}, inUse[at.Stream]
		}
	}
	s.callAll(ctx, name, t, positions)
	s.savePositions(ctx, positions)
	return nil
}

// savePositions archives the shards in which positions were stored or removed.
func (c *state) savePositions(ctx context.Context, positions []ClassicPosition) {
	var ids []meta.ShardID
	for _, at := range positions {
		if at.Err == nil {
			ids = append(ids, at.id)
		}
	}
	c.core.SaveShards(ctx, ids...)
}
