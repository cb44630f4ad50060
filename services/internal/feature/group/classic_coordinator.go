package group

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
)

// This file has the operations of the classic protocol.

// confirmEvery is how often a waiting request checks that this broker is still the coordinator.
const confirmEvery = time.Second

// wait repeats a transition until it returns something other than errWaiting.
func (p *partition) wait(ctx context.Context, name Name, transition func(*machine) (*Group, error)) (*Group, error) {
	for {
		var changed <-chan struct{}
		g, err := p.step(ctx, name, false, func(m *machine) (*Group, error) {
			next, err := transition(m)
			if errors.Is(err, errWaiting) {
				changed = p.watch(name)
			}
			return next, err
		})
		if !errors.Is(err, errWaiting) {
			return g, err
		}
		select {
		case <-changed:
		case <-time.After(confirmEvery):
		case <-ctx.Done():
			return nil, meta.Errorf(meta.ErrUnavailable, "waiting for the other members of group %s: %w", name, context.Cause(ctx))
		}
	}
}

// stepWithSpace is step for a transition that may create a group. If the namespace has too many,
// it deletes one that holds nothing and tries once more.
func (p *partition) stepWithSpace(ctx context.Context, name Name, transition func(*machine) (*Group, error)) error {
	_, err := p.step(ctx, name, true, transition)
	if !errors.Is(err, ErrTooManyGroups) && !errors.Is(err, ErrNoMemory) {
		return err
	}
	// Listing removes the streams that are deleted.
	if err := p.c.List(ctx, p.shard, func(n Name) bool { return n.Namespace == name.Namespace }, func(*Group) bool { return true }); err != nil {
		return err
	}
	_, err = p.step(ctx, name, true, func(m *machine) (*Group, error) {
		if g := m.unused(name.Namespace); g != nil {
			return m.forget(g.Name, nil)
		}
		return nil, nil
	})
	if err == nil {
		_, err = p.step(ctx, name, true, transition)
	}
	return err
}

// JoinClassic returns when the member has a place in a generation. With [ErrMemberIDRequired] the
// result has the id to use.
func (c *Coordinator) JoinClassic(ctx context.Context, j ClassicJoin) (out Joined, _ error) {
	if err := j.normalize(); err != nil {
		return out, err
	}
	j.newID = j.Member.newID()
	p, waits, known := c.partition(j.Group), false, false
	err := p.stepWithSpace(ctx, j.Group, func(m *machine) (next *Group, err error) {
		_, unknown := m.identify(j.Group, j.Member.ID, j.Member.Instance)
		known = unknown == nil
		next, out, waits, err = m.joinClassic(c.now(), j)
		return next, err
	})
	if errors.Is(err, ErrMemberIDRequired) {
		return out, err
	} else if err != nil {
		return Joined{}, err
	}
	if !known {
		c.metrics.joined.Inc()
	}
	if waits {
		caller := ClassicCaller{Group: j.Group, Member: out.Member, Instance: j.Member.Instance, Generation: out.Generation}
		_, err = p.wait(ctx, j.Group, func(m *machine) (_ *Group, err error) {
			out, err = m.awaitJoin(caller, j.Guard)
			return nil, err
		})
	}
	return out, err
}

// Synced is a member's share in a generation.
type Synced struct {
	Type, Protocol string
	Share          Share
	Mixed          bool // The coordinator has assigned the share, which has shards but no data.
}

// SyncClassic returns when the leader's assignment is durable.
func (c *Coordinator) SyncClassic(ctx context.Context, r ClassicSync) (Synced, error) {
	waited := false
	g, err := c.partition(r.Group).wait(ctx, r.Group, func(m *machine) (*Group, error) {
		if len(m.groups[r.Group].IncrementalMembers()) > 0 {
			return nil, nil
		}
		next, err := m.syncClassic(c.now(), r, waited)
		waited = true
		return next, err
	})
	if err != nil {
		return Synced{}, err
	}
	s := g.Classic
	if s == nil {
		return g.syncMixed(r)
	}
	return Synced{Type: s.Type, Protocol: s.Protocol, Share: s.Members[indexOf(s.Members, r.Member)].Share}, nil
}

// HeartbeatClassic renews a member's session. It also does so if it returns [ErrRebalancing].
func (c *Coordinator) HeartbeatClassic(ctx context.Context, caller ClassicCaller, guard Guard) error {
	_, err := c.partition(caller.Group).step(ctx, caller.Group, false, func(m *machine) (*Group, error) {
		return nil, m.heartbeatClassic(c.now(), caller, guard)
	})
	return err
}

// LeaveClassic removes members. It returns for each of them nil, or why it was not removed.
func (c *Coordinator) LeaveClassic(ctx context.Context, name Name, leavers []Leaver, guard Guard) (refusals []error, _ error) {
	if len(leavers) > maxMembers {
		return nil, meta.Invalidf("the request names %d members: the maximum is %d", len(leavers), maxMembers)
	}
	_, err := c.partition(name).step(ctx, name, false, func(m *machine) (next *Group, _ error) {
		next, refusals = m.leaveClassic(c.now(), name, leavers, guard)
		return next, nil
	})
	if err != nil {
		return nil, err
	}
	for _, refusal := range refusals {
		if refusal == nil {
			c.metrics.left.Inc()
		}
	}
	return refusals, nil
}

// CommitClassic checks a commit, records its streams in the group, and returns its ticket.
func (c *Coordinator) CommitClassic(ctx context.Context, r ClassicCommit) (t Ticket, err error) {
	p := c.partition(r.Group)
	commit := func(m *machine) (next *Group, err error) {
		next, t, err = m.commitClassic(c.now(), r)
		return next, err
	}
	if err = p.stepWithSpace(ctx, r.Group, commit); errors.Is(err, ErrFull) {
		if _, err = c.Get(ctx, r.Group); err == nil { // This removes the streams that are deleted.
			err = p.stepWithSpace(ctx, r.Group, commit)
		}
	}
	if err == nil && t == (Ticket{}) {
		_, err = p.step(ctx, r.Group, true, commit)
	}
	if err == nil && t == (Ticket{}) {
		err = meta.Errorf(meta.ErrUnavailable, "the streams of group %s have changed: try again", r.Group)
	}
	if errors.Is(err, ErrUnknownMember) || errors.Is(err, ErrWrongGeneration) || errors.Is(err, ErrFenced) || errors.Is(err, ErrStaleEpoch) {
		c.metrics.refused.Inc()
	}
	return t, err
}

// TicketIf returns a ticket for a change from outside the group, if allow accepts the group as
// [Coordinator.View] returns it. The function runs under the partition's lock.
func (c *Coordinator) TicketIf(ctx context.Context, name Name, allow func(*Group) error) (t Ticket, _ error) {
	_, err := c.partition(name).step(ctx, name, false, func(m *machine) (_ *Group, err error) {
		g := m.view(name)
		if g == nil {
			return nil, ErrNoGroup
		}
		if err = allow(g); err == nil {
			t, err = m.ticket(g)
		}
		return nil, err
	})
	return t, err
}

// View returns a group with the members that are joining it, or nil if there is none. Unlike
// [Coordinator.Get] it does not read the catalog, so the group may have streams that are deleted.
func (c *Coordinator) View(ctx context.Context, name Name) (g *Group, _ error) {
	_, err := c.partition(name).step(ctx, name, false, func(m *machine) (*Group, error) {
		g = m.view(name)
		return nil, nil
	})
	return g, err
}

// Views is [Coordinator.View] for the groups of a namespace in one partition, in no order.
func (c *Coordinator) Views(ctx context.Context, partition uint32, namespace string) (groups []*Group, _ error) {
	_, err := c.partitions[partition].step(ctx, Name{}, false, func(m *machine) (*Group, error) {
		for name := range m.groups {
			if name.Namespace == namespace {
				groups = append(groups, m.view(name))
			}
		}
		for name, memory := range m.classic {
			if name.Namespace == namespace && m.groups[name] == nil && memory.round != nil {
				groups = append(groups, m.view(name))
			}
		}
		return nil, nil
	})
	return groups, err
}
