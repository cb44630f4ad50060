package reader

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
)

const (
	// FollowerInterval is how long a follower serves a reader before it compares itself with the leader again.
	FollowerInterval = 5 * time.Second
	// followerPatience is how long that may take. A follower that needs longer lags.
	followerPatience = time.Second
)

// AskLeader returns a shard's first and next offset as its leader confirms them.
type AskLeader func(context.Context, meta.ShardID) (start, tail meta.Offset, _ error)

// following is the state of a cursor that is attached to a follower.
type following struct {
	ask      AskLeader
	compared time.Time // The follower has everything that was committed before this time.
}

// OpenFollower returns a cursor on this broker's replica of a shard that another broker leads, once the replica
// has all that was committed before the call. It returns nil if there is none, or if it is untrusted, cut off or
// lagging. If that happens later, the cursor fails with an error that names the leader.
func (s *Service) OpenFollower(ctx context.Context, id meta.ShardID, ask AskLeader) *Cursor {
	replica := s.opts.Host.Replica(id)
	if replica == nil {
		return nil
	}
	c := &Cursor{service: s, id: id, follower: &following{ask: ask}}
	if c.attachTo(replica); !c.catchUp(ctx) {
		return nil
	}
	return c
}

// OpenCaughtUp returns a cursor for one read on this broker's follower, once that has all that was committed before
// the call, and the follower's leader. The cursor is nil if there is no follower, or if it is untrusted, cut off or lagging.
// A wait of the cursor fails with an error that names the leader.
func (s *Service) OpenCaughtUp(ctx context.Context, id meta.ShardID, from meta.Offset, waits bool) (*Cursor, meta.BrokerID) {
	replica := s.opts.Host.Replica(id)
	if replica == nil || replica.Serving() {
		return nil, ""
	}
	st := replica.State()
	from = max(from, st.Start)
	if from < st.Archived { // A detached cursor needs no replica for it.
		return nil, ""
	}
	if waits && from >= st.Next { // Only the leader learns of the next commit at once.
		return nil, ""
	}
	leader, ok := replica.CatchUp(ctx)
	if !ok {
		return nil, ""
	}
	c := &Cursor{service: s, id: id}
	c.attachTo(replica)
	return c, leader
}

// catchUp waits until the follower has the leader's ends, and reports whether it does.
func (c *Cursor) catchUp(ctx context.Context) bool {
	if !c.shard.Follows() {
		return false
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), followerPatience) // A reader's wait may end sooner.
	defer cancel()
	start, tail, err := c.follower.ask(ctx, c.id)
	if err != nil {
		return false
	}
	row, err := c.service.opts.Catalog.Shard(ctx, c.id) // The offsets could belong to another lineage.
	if err != nil || row.State != catalog.ShardServed {
		return false
	}
	changes := make(chan struct{}, 1)
	defer c.service.Passive(c.id, changes).Close()
	for {
		switch st := c.shard.State(); {
		case st.Err != nil || st.Lineage != row.Lineage || !c.shard.Follows():
			return false
		case st.Start >= start && st.Tail >= tail:
			c.follower.compared = began
			return true
		}
		select {
		case <-changes:
		case <-ctx.Done():
			return false
		}
	}
}

// followerCurrent reports whether the cursor's follower may be read without asking the leader.
func (c *Cursor) followerCurrent() bool {
	return c.follower != nil && time.Since(c.follower.compared) < FollowerInterval && c.shard.Follows()
}

// checkFollower does nothing unless the cursor is attached to a follower that may no longer be read.
// It then names the leader in an error, or goes on as the leader.
func (c *Cursor) checkFollower(ctx context.Context) error {
	if c.follower == nil || c.followerCurrent() || c.catchUp(ctx) {
		return nil
	}
	err := c.shard.Lead(ctx)
	if err == nil {
		c.follower = nil
	}
	return err
}

// waitOnFollower is [Cursor.wait] in steps, between which it checks the follower.
func (c *Cursor) waitOnFollower(ctx context.Context, above meta.Offset, orClosed bool) error {
	for ctx.Err() == nil {
		switch err := c.checkFollower(ctx); {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case c.follower == nil:
			return c.shard.Wait(ctx, above, orClosed)
		}
		step, cancel := context.WithTimeout(ctx, followerPatience)
		err := c.shard.Wait(step, above, orClosed)
		woken := step.Err() == nil
		if cancel(); err != nil || woken {
			return err
		}
	}
	return nil
}

// AllowFollower lets [Passive.Locate] choose this broker's replica of a shard that another broker leads.
// Nil forbids that.
func (p *Passive) AllowFollower(ask AskLeader) { p.ask = ask }

// OnFollower reports whether the shard was located on such a replica.
func (p *Passive) OnFollower() bool { return p.leader != nil && p.leader.follower != nil }

func (p *Passive) locateFollower(ctx context.Context) bool {
	if p.ask == nil {
		return false
	}
	if p.OnFollower() {
		return p.leader.catchUp(ctx)
	}
	c := p.service.OpenFollower(ctx, p.id, p.ask)
	if c != nil {
		p.detach()
		p.leader = c
	}
	return c != nil
}
