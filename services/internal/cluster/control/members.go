package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/cluster/fitness"
)

// moveTimeout bounds one change of members: the newcomer copies the shard's tail.
const moveTimeout = 5 * time.Minute

// members puts others in the place of members that are gone or drain for long, or
// came back as another copy, and fills up shards that have too few.
func (t *term) members() *round {
	return &round{
		term: t, name: "shards get other members", workers: 8,
		due: func(is standing) (time.Time, bool) {
			return is.since.Add(t.leave(is)), is.missing || is.row.Draining
		},
		see: func(ctx context.Context, r *roll, _ meta.BrokerID, row catalog.ShardRow) (outcome, error) {
			return t.move(ctx, r, row)
		},
	}
}

// leave is how long a broker that is away keeps its places.
func (t *term) leave(is standing) time.Duration {
	if is.missing {
		return t.ReplaceAfter
	}
	return t.DrainAfter
}

// leaving is the member that should go next. The leader goes last.
func (t *term) leaving(r *roll, row catalog.ShardRow) (out meta.Member, ok bool) {
	for _, m := range row.Members {
		if s := r.known[m.Broker]; !t.stays(r, s, m) && (!ok || out == row.Leader) {
			out, ok = m, true
		}
	}
	return out, ok
}

func (t *term) stays(r *roll, s standing, m meta.Member) bool {
	switch {
	case s.row.Storage != m.Storage && !s.row.Storage.IsZero():
		return false // when last seen it held another copy, or none
	case s.missing || s.row.Draining:
		return r.now.Before(s.since.Add(t.leave(s)))
	}
	return true
}

// planned is what a shard's members should be next: one joins, one leaves, or one takes
// another's place. ok is false when there is nobody to do that with; the same
// members mean that all is well. Pure.
func (t *term) planned(r *roll, row catalog.ShardRow) (members []meta.Member, ok bool) {
	out, leaves := t.leaving(r, row)
	rest := slices.DeleteFunc(slices.Clone(row.Members), func(m meta.Member) bool { return leaves && m == out })
	in, found := t.joining(r, row.ID, rest, out)
	with := sorted(append(rest, in))
	copies := t.CurrentCopies()
	few := len(row.Members) < min(copies, catalog.MaxMembers)
	switch {
	case !leaves && few && found:
		return with, true
	case !leaves:
		return row.Members, !few
	case out == row.Leader && found && len(row.Members) < catalog.MaxMembers:
		return sorted(append(slices.Clone(row.Members), in)), true // who leads can't leave before another can lead
	case out == row.Leader:
		return row.Members, false
	case len(row.Members) > copies:
		return rest, true
	case found:
		return with, true
	case mayShrink(len(row.Members), copies, t.MinCopies()):
		return rest, true
	}
	return row.Members, false
}

// mayShrink reports whether a shard may lose a member that no other broker can replace.
func mayShrink(members, copies, minCopies int) bool {
	if members > copies {
		return true
	}
	// An even number of members tolerates no more failures than one fewer.
	return members%2 == 0 && members > minCopies
}

// joining chooses a newcomer: the broker itself that came back as another copy, else
// one by zone and hash.
func (t *term) joining(r *roll, id meta.ShardID, members []meta.Member, out meta.Member) (in meta.Member, ok bool) {
	var holders, free []catalog.BrokerRow
	for _, m := range members {
		b := r.known[m.Broker].row
		b.ID = m.Broker
		holders = append(holders, b)
	}
	for _, b := range r.here {
		switch {
		case b.Draining:
		case b.ID == out.Broker && b.Storage != out.Storage:
			return member(b), true
		case r.known[b.ID].fitness.State != fitness.Failing:
			free = append(free, b)
		}
	}
	b, ok := newcomer(id, r.ranking.demotedAsDraining(free), holders)
	return member(b), ok
}

// move brings a shard to the members that it should have, one change at a time.
func (t *term) move(ctx context.Context, r *roll, row catalog.ShardRow) (outcome, error) {
	done := settled
	for range 2 * catalog.MaxMembers {
		leader := r.known[row.Leader.Broker]
		if leader.missing || leader.row.Storage != row.Leader.Storage {
			if _, _, ok := r.successor(row); ok || r.held(row.Leader.Broker) {
				return again, nil // it is about to get another leader, who can be asked
			}
			return blocked, nil
		}
		if leader.row.Draining {
			var err error
			if row, _, err = t.handOver(ctx, r, row); err != nil {
				return again, err
			}
			leader = r.known[row.Leader.Broker]
		}
		members, ok := t.planned(r, row)
		switch {
		case !ok:
			return blocked, nil
		case slices.Equal(members, row.Members):
			return done, nil
		case leader.fitness.Unreachable():
			return again, nil // the call would hold up a worker until it times out
		}
		next, err := t.ask(ctx, leader.row, row, members)
		switch {
		case errors.Is(err, meta.ErrNotFound):
			return settled, nil // deleted meanwhile
		case ctx.Err() != nil || final(err):
			return again, errors.Join(err, ctx.Err())
		case err != nil:
			t.Logger.Debug("cannot move the replicas of a shard yet", "shard", row.ID.String(), "leader", row.Leader.Broker, "error", err)
			return again, nil
		}
		row, done = next, changed
	}
	return again, nil
}

// ask has a leader change its shard's members, and returns the row that says so. What
// was planned a while ago is dropped when one of those concerned is gone.
func (t *term) ask(ctx context.Context, leader catalog.BrokerRow, row catalog.ShardRow, members []meta.Member) (catalog.ShardRow, error) {
	here, err := t.cat.Brokers().List(ctx)
	if err != nil {
		return row, err
	}
	for _, m := range append(slices.Clone(members), row.Leader) {
		registered := slices.ContainsFunc(here, func(b catalog.BrokerRow) bool { return member(b) == m })
		if !registered && (m == row.Leader || !slices.Contains(row.Members, m)) {
			return row, meta.Errorf(meta.ErrUnavailable, "broker %s is not registered", m)
		}
	}
	wait, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if err := t.Mover.Move(wait, leader, row.ID, members); err != nil {
		return row, err
	}
	next, err := t.cat.Shard(ctx, row.ID)
	if err == nil && !slices.Equal(next.Members, members) {
		err = meta.Errorf(meta.ErrConflict, "the shard's replicas changed during the move and are now %v", next.Members)
	}
	return next, err
}

func sorted(members []meta.Member) []meta.Member {
	return slices.SortedFunc(slices.Values(members), meta.Member.Compare)
}
