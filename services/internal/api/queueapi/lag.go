package queueapi

import (
	"context"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

const (
	// redrivenShard is the shard of a queue's internal stream that has the redriven jobs. The other has the dead letters.
	redrivenShard = 1
	// redrivenWait is how long a lag waits for that shard, which may have to be read from the bucket.
	redrivenWait = 4 * time.Second
)

// RedrivenLag returns the unfinished redriven jobs that a queue counts toward a shard: all toward the first.
func (c Service) RedrivenLag(ctx context.Context, id meta.ShardID, group string) (lag uint64, _ error) {
	if id.Shard != 0 {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, redrivenWait)
	defer cancel()
	q := queue.Ref{Stream: id.Stream, Incarnation: id.Incarnation, Group: group}
	err := c.core.Retry(ctx, api.RetryPolicy{Effect: api.ReadOnly, Patience: redrivenWait, Retries: c.core.Retries.Queue}, func() (err error) {
		if !c.neverRedriven(ctx, q) {
			_, lag, err = c.queues.Internal(ctx, q)
		}
		return err
	})
	if err != nil {
		return 0, meta.Errorf(meta.ErrUnavailable, "the lag of %s is unknown, because its redriven jobs cannot be counted: %v", q, err)
	}
	return lag, nil
}

// neverRedriven reports whether the catalog alone shows that a queue has no redriven jobs.
func (c *state) neverRedriven(ctx context.Context, q queue.Ref) bool {
	ctx, cancel := context.WithTimeout(ctx, redrivenWait/4)
	defer cancel()
	id, err := c.queueHost.DeadLetters(ctx, q, false)
	if err != nil {
		return false
	}
	id.Shard = redrivenShard
	row, err := c.catalog.Shard(ctx, id)
	return err == nil && hasNoReplicas(row.State) && row.Base.Next == 0
}

func hasNoReplicas(s catalog.ShardState) bool {
	return s == catalog.ShardHibernating || s == catalog.ShardCreated
}
