package feedapi

import (
	"cmp"
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/cluster/clock"
)

// This file chooses the append time from which a new feed or pattern copies. It is later than that of every earlier
// record, and a broker that knows of the feed gives no new record an earlier one. The start is therefore exact
// although the brokers' clocks differ.

// clockWait is how long a change waits for the time of another broker.
const clockWait = 2 * time.Second

// startTime returns the append time from which a feed copies the streams that begin to match now.
func (c *state) startTime(ctx context.Context, feed meta.StreamName) meta.Micros {
	if !c.catalog.Enabled(catalog.FeatureSafeDefaults) {
		return c.earliestNow() // Brokers of release 0.5.0 date new records by their clocks alone.
	}
	ctx, cancel := context.WithTimeout(ctx, clockWait)
	defer cancel()
	brokers := c.broker.Registry().All()
	// The acknowledged records of a broker that does not answer are on other replicas too.
	times, _ := api.InParallel(len(brokers), func(i int) (meta.Micros, error) {
		if brokers[i].ID == c.core.Self().Broker {
			return 0, nil
		}
		return onFeedBroker(c, brokers[i].ID, func(peer Forwarder) (meta.Micros, error) { return peer.LatestAppendTime(ctx, feed) })
	})
	latest := c.broker.LatestAppendTime(feed.Namespace)
	limit := c.broker.Clock().LikelyTime() + meta.Micros(clock.Tolerance.Microseconds())
	for _, t := range times {
		latest = max(latest, min(t, limit))
	}
	return latest + 1
}

// LatestAppendTime returns this broker's part of the start of a feed to another broker.
func (s Feeds) LatestAppendTime(ctx context.Context, by api.Caller, feed meta.StreamName) (meta.Micros, error) {
	if err := cmp.Or(s.core.RequireBroker(ctx, by), feed.Validate()); err != nil {
		return 0, err
	}
	return s.broker.LatestAppendTime(feed.Namespace), nil
}
