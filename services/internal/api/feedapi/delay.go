package feedapi

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/queue"
)

const (
	anyDelay time.Duration = math.MaxInt64
	// lookupWait is how long an append waits for the settings and the queues of a feed.
	lookupWait = time.Second
)

// CheckDelay refuses the delay of a source's record if a feed would remove the copy before its queues deliver it.
func (c Service) CheckDelay(ctx context.Context, source meta.StreamName, delay time.Duration) error {
	if !c.feeds.Matches(source) {
		return nil
	}
	for row := range c.feeds.Matching(source) {
		if limit, found := c.safeDelays.Get(row.Shard(0)); found && delay < limit {
			continue
		}
		limit, err := c.delayLimit(ctx, row, delay)
		if err != nil {
			return fmt.Errorf("comparing the delay with the retention of feed %s: %w", row.Name, err)
		}
		if delay >= limit {
			return meta.Invalidf("the delay outlasts the retention of feed %s, which is %s, so the queues of that feed would never get the record: "+
				"use a shorter delay, or raise --retention-age of the feed", row.Name, unit.Duration(limit))
		}
		c.safeDelays.Put(row.Shard(0), limit)
	}
	return nil
}

// delayLimit returns the shortest delay that a feed cannot take. It looks for queues only if the retention is too
// short for the given delay, because other readers of a feed do not wait for delayed records.
func (c *state) delayLimit(ctx context.Context, created *catalog.StreamRow, delay time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	feed, err := c.broker.Streams().GetHeld(ctx, created.Name, created.Incarnation)
	if errors.Is(err, meta.ErrDeleted) || errors.Is(err, meta.ErrNotFound) {
		return anyDelay, nil
	}
	if err != nil { // An ordinary delay must not fail with the catalog.
		feed = c.broker.Streams().Effective(*created, catalog.NamespaceConfig{})
	}
	retention := feed.Effective.RetentionAge
	if retention == 0 {
		return anyDelay, nil
	}
	if delay < retention {
		return retention, nil
	}
	limit := anyDelay
	err = c.core.EachStream(ctx, meta.InternalNamespace, meta.DeadLetterPrefix(created.Name, created.Incarnation), func(row catalog.StreamRow) {
		if row.Shards == queue.InternalShards {
			limit = retention
		}
	})
	if err != nil {
		return 0, meta.Errorf(meta.ErrUnavailable, "the catalog did not list the feed's queues: try again: %v", err)
	}
	return limit, nil
}
