package api

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
)

// sweepGroupsEvery is the time between two sweeps, on the wall clock, by which groups also age.
const sweepGroupsEvery = time.Hour

// sweepGroups removes the groups that hold nothing any more, until ctx ends. No client may ever name them again.
func (c *core) sweepGroups(ctx context.Context) {
	for last := c.opts.Now(); c.pause(ctx, time.Minute) == nil; {
		sweep := c.coordinator.SweepNew
		if now := c.opts.Now(); now.Sub(last).Abs() >= sweepGroupsEvery {
			sweep = c.coordinator.Sweep
			last = now
		}
		var since meta.Micros
		if now, doubt := c.broker.Clock().VerifiedTime(); doubt == nil && c.opts.GroupRetention > 0 {
			since = now - meta.Micros(c.opts.GroupRetention.Microseconds())
		}
		if err := sweep(ctx, since); err != nil && ctx.Err() == nil {
			c.opts.Logger.Warn("removing the groups of deleted streams failed; trying again within an hour", "error", err)
		}
	}
}
