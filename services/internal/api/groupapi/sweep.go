package groupapi

import (
	"context"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// sweepGroupsEvery is the time between two sweeps, on the wall clock, by which groups also age.
const sweepGroupsEvery = time.Hour

// sweepGroups removes the groups that hold nothing any more, until ctx ends. No client may ever name them again.
func (c *state) sweepGroups(ctx context.Context) error {
	last := c.core.Now()
	return job.Periodic{Name: job.Groups, Delay: time.Minute, Every: time.Minute, Pass: func(ctx context.Context) error {
		sweep := c.coordinator.SweepNew
		if now := c.core.Now(); now.Sub(last).Abs() >= sweepGroupsEvery {
			sweep = c.coordinator.Sweep
			last = now
		}
		var since meta.Micros
		if now, doubt := c.broker.Clock().TimeForAge(c.opts.GroupRetention); doubt == nil && c.opts.GroupRetention > 0 {
			since = now - meta.Micros(c.opts.GroupRetention.Microseconds())
		}
		if err := sweep(ctx, since); err != nil {
			return fmt.Errorf("removing the groups of deleted streams: %w", err)
		}
		return nil
	}}.Run(ctx)
}
