package feedapi

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/broker"
	"github.com/varve-io/varve/services/internal/queue"
)

// This file refuses the delay of a source's record if a feed would remove the copy before its queues deliver it.

const (
	// lookupWait is how long an append waits for the settings and the queues of a feed.
	lookupWait = time.Second
	// A limit is read again after limitFresh, or after limitRetry if the catalog has failed.
	limitFresh, limitRetry = 2 * time.Second, 10 * time.Second
)

// delayLimit is what a broker last knew of a feed.
type delayLimit struct {
	retention time.Duration // It is 0 if any delay is safe.
	guessed   bool          // The catalog has failed, so this is the retention with which the feed was created.
	expires   time.Time
}

// CheckDelay checks a delay against the feeds of a stream. Unless wait is set, it may return [broker.ErrWouldWait].
func (c Service) CheckDelay(ctx context.Context, source meta.StreamName, delay time.Duration, wait bool) error {
	if !c.feeds.Matches(source) {
		return nil
	}
	for row := range c.feeds.Matching(source) {
		limit, err := c.delayLimitOf(ctx, row, wait)
		switch {
		case err != nil:
			return err
		case limit.retention == 0 || delay < limit.retention:
		case limit.guessed:
			return meta.Errorf(meta.ErrUnavailable, "the delay may outlast the retention of feed %s, and the catalog is unreachable: try again", row.Name)
		default:
			return meta.Invalidf("the delay outlasts the retention of feed %s, which is %s, so the queues of that feed would never get the record: "+
				"use a shorter delay, or raise --retention-age of the feed", row.Name, unit.Duration(limit.retention))
		}
	}
	return nil
}

// delayLimitOf returns the limit of a feed. While the catalog fails, that is the last known one.
func (c *state) delayLimitOf(ctx context.Context, created *catalog.StreamRow, wait bool) (delayLimit, error) {
	limit, known := c.delayLimits.Get(created.Shard(0))
	if time.Now().Before(limit.expires) {
		return limit, nil
	}
	if !wait {
		return limit, broker.ErrWouldWait
	}
	retention, err := c.queuedRetention(ctx, created)
	switch {
	case ctx.Err() != nil:
		return limit, meta.Errorf(meta.ErrUnavailable, "reading the settings of feed %s: %w", created.Name, context.Cause(ctx))
	case err == nil:
		limit = delayLimit{retention: retention, expires: time.Now().Add(limitFresh)}
	case known:
		limit.expires = time.Now().Add(limitRetry)
	default:
		limit = delayLimit{retention: c.retentionOf(created), guessed: true, expires: time.Now().Add(limitRetry)}
	}
	c.delayLimits.Put(created.Shard(0), limit)
	return limit, nil
}

// queuedRetention returns the retention of a feed that has a queue, and 0 for any other. Other readers do not wait
// for delayed records.
func (c *state) queuedRetention(ctx context.Context, created *catalog.StreamRow) (retention time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	current, err := c.catalog.Stream(ctx, created.Name)
	if errors.Is(err, meta.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if current.Incarnation != created.Incarnation {
		return 0, nil
	}
	err = c.core.EachStream(ctx, meta.InternalNamespace, meta.DeadLetterPrefix(current.Name, current.Incarnation), func(row catalog.StreamRow) {
		if row.Shards == queue.InternalShards {
			retention = c.retentionOf(&current)
		}
	})
	return retention, err
}

// retentionOf returns the retention by age of a feed, to which that of its namespace does not apply.
func (c *state) retentionOf(feed *catalog.StreamRow) time.Duration {
	return c.broker.Streams().Effective(*feed, catalog.NamespaceConfig{}).Effective.RetentionAge
}
