package recordapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
)

// checkClientLimit refuses a stream that has more shards than a client can use. The client would
// otherwise use only some of them. A limit of 0 means none.
func checkClientLimit(t *api.Stream, limit uint32) error {
	if limit == 0 || t.Shards <= limit {
		return nil
	}
	return meta.Invalidf("stream %s has %d shards, but this client supports only %d: upgrade the client, or raise max_shards when you open the session",
		t.Name, t.Shards, limit)
}

const (
	// recountTimeout is how long a session waits for the catalog, and recountPause how long it
	// works with the old number of shards after that has failed.
	recountTimeout = time.Second
	recountPause   = 10 * time.Second
)

// shardCount keeps the number of a stream's shards current during a session. It reads the catalog
// only if the stream may have grown. It is not safe for concurrent use.
type shardCount struct {
	*state
	stream  *api.Stream // Replaced, but never changed.
	retryAt time.Time
}

// outdated reports whether it is time for [shardCount.refresh].
func (c *shardCount) outdated() bool {
	return c.broker.Streams().MayHaveGrown(c.stream) && !time.Now().Before(c.retryAt)
}

// refresh reads the stream again, and keeps the old row if that fails.
func (c *shardCount) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, recountTimeout)
	defer cancel()
	if st, err := c.broker.Streams().Get(ctx, c.stream.Name, c.stream.Incarnation); err == nil {
		c.stream = &st
	} else {
		c.retryAt = time.Now().Add(recountPause)
	}
}

// reportGrowth returns a sink that puts the current number of shards into each page of a session.
// The session ends with an error once that number exceeds maxShards.
func (c *cursor) reportGrowth(ctx context.Context, maxShards uint32, send PageSink) PageSink {
	count, opened := shardCount{state: c.state, stream: &c.target.Stream}, c.target.Shards
	return func(page *Page, heartbeat bool) error {
		if count.outdated() {
			count.refresh(ctx)
		}
		if page.Shards = count.stream.Shards; page.Shards > opened {
			if err := checkClientLimit(count.stream, maxShards); err != nil {
				return err
			}
		}
		return send(page, heartbeat)
	}
}
