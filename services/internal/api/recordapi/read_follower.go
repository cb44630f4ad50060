package recordapi

import (
	"cmp"
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// This file serves single reads from this broker's follower, so that their records do not cross the network twice.

// openCaughtUp returns a cursor on the follower if that can answer a read as the leader would, and otherwise nil.
// It also returns the leader.
func (c *cursor) openCaughtUp(ctx context.Context, r *ReadRequest) (*reader.Cursor, meta.BrokerID) {
	if !r.single || c.caller.NoForwarding {
		return nil, ""
	}
	// The leader is the first to know of a group's progress, and of the purges that concern a feed.
	if r.Reader != (GroupReader{}) || c.target.Config.IsFeed() {
		return nil, ""
	}
	switch r.Start.Origin {
	case FromStart:
		return c.broker.Reads().OpenCaughtUp(ctx, c.id, 0, r.Wait > 0)
	case FromOffset:
		return c.broker.Reads().OpenCaughtUp(ctx, c.id, r.Start.Offset, r.Wait > 0)
	default:
		return nil, ""
	}
}

// leaveToLeader replaces a failure that may concern only the follower by an error that names the leader.
func (c *cursor) leaveToLeader(ctx context.Context, failure error) error {
	local := errors.Is(failure, meta.ErrCorrupt) || errors.Is(failure, meta.ErrUnavailable)
	if c.leader == "" || !local {
		return failure
	}
	_, err := c.broker.Lead(ctx, c.id)
	return cmp.Or(err, failure)
}
