package recordapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/storage/reader"
)

// This file keeps a broker that reads a shard's archive from serving records that the leader has trimmed
// since it last wrote a manifest.

// startWait is how long a read of the archive waits for the leader.
const startWait = 2 * time.Second

// confirmedStart returns the first offset of a shard. The archive can be read without a leader, so if none
// answers, it returns what this broker's replica knows.
func (c *state) confirmedStart(ctx context.Context, id meta.ShardID) meta.Offset {
	if _, silent := c.leaderless.Get(id); silent {
		return c.broker.KnownEnds(id).Start
	}
	asking, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	if start, known := c.broker.Reads().KnownStart(asking, id); known {
		return start
	}
	var start meta.Offset
	err := c.core.Retry(asking, api.RetryPolicy{Effect: api.ReadOnly, Patience: startWait, Retries: c.core.Retries.Read}, func() (err error) {
		start, _, err = c.core.Leaders.Ends(asking, id) // Unlike a check of the tail, no quota refuses this call.
		return err
	})
	if err != nil && asking.Err() != nil && ctx.Err() == nil {
		c.leaderless.Put(id, struct{}{})
	}
	return max(start, c.broker.KnownEnds(id).Start)
}

// openArchived is [reader.Service.OpenAt] for a client.
func (c *state) openArchived(ctx context.Context, id meta.ShardID, from meta.Offset) (*reader.Cursor, error) {
	cursor, err := c.broker.Reads().OpenAt(ctx, id, from)
	if err != nil || !cursor.Detached() {
		return cursor, err
	}
	ends, _ := cursor.Ends() // It does not fail for a detached cursor.
	start := c.confirmedStart(ctx, id)
	if start > ends.Start && start >= ends.Tail { // The archive has nothing left.
		cursor.Close()
		return c.broker.Reads().Open(ctx, id)
	}
	cursor.RaiseStart(start)
	return cursor, nil
}
