package recordapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// This file lets clients read in their own zone.

// stayFor is how long a broker serves a client that has come back from the one in its zone.
const stayFor = 30 * time.Second

// askLeader returns what a follower needs to serve a client, or nil if the client is in another zone.
func (c *state) askLeader(zone string) reader.AskLeader {
	if !c.broker.InZone(zone) {
		return nil
	}
	return c.core.Leaders.Ends
}

// openNear returns a cursor on this broker's follower if that can serve a client, and otherwise nil.
func (c *state) openNear(ctx context.Context, id meta.ShardID, r *ReadRequest) *reader.Cursor {
	ask := c.askLeader(r.Zone)
	if ask == nil {
		return nil
	}
	cursor := c.broker.Reads().OpenFollower(ctx, id, ask)
	if cursor != nil && !r.Follow {
		if ends, _ := cursor.Ends(); ends.Unstable > 0 { // The leader may have the commit already, which takes no offset.
			cursor.Close()
			return nil
		}
	}
	return cursor
}

// redirect ends a session that a broker in the client's zone can continue. It looks once a second.
func (s *readSession) redirect() error {
	if s.zone == "" || time.Now().Before(s.stayUntil) {
		return nil
	}
	s.stayUntil = time.Now().Add(time.Second)
	b := s.broker
	if to, ok := b.Nearer(s.id, s.zone, s.reader.Detached()); ok {
		return &meta.NotLeader{Leader: to, Address: b.Registry().Address(to)}
	}
	return nil
}

// redirection is when and at which offset a fetcher's client was last sent to a follower.
type redirection struct {
	time   time.Time
	offset meta.Offset
}

// redirect answers for a shard with a follower in the client's zone, and reports whether it has. A client
// that comes back soon, or without progress, is served here.
func (c *fetch) redirect(i int) bool {
	slot, result := &c.slots[i], &c.results[i]
	if c.request.Zone == "" || len(result.Batches) > 0 {
		return false
	}
	s := slot.shard
	if last, ok := c.redirects[s.name]; ok && (time.Since(last.time) < stayFor || last.offset == slot.next) {
		return false
	}
	to, ok := c.broker.Nearer(s.reader.ID(), c.request.Zone, false)
	if !ok {
		return false
	}
	if c.redirects == nil || len(c.redirects) > len(c.shards)+maxUnused {
		c.redirects = map[api.ShardName]redirection{}
	}
	c.dropPage(s)
	result.Preferred, c.redirects[s.name] = to, redirection{time.Now(), slot.next}
	slot.done, c.urgent = true, true
	return true
}

// leaderFor returns the leader to which a failure sends a client of this broker's zone, or "".
func (c *fetch) leaderFor(err error) meta.BrokerID {
	if other, ok := errors.AsType[*meta.NotLeader](err); ok && c.broker.InZone(c.request.Zone) {
		return other.Leader
	}
	return ""
}
