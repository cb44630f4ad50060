package queueapi

import (
	"context"
	"fmt"
	"strings"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/unit"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// CheckReset fails with [meta.ErrUnconfirmed] if moving a queue to an offset may run cancelled jobs, or if it
// goes back over finished jobs and yet skips unfinished ones. For cancellations it judges all of the stream's shards, so
// that a reset of each of them is refused as a whole.
func (c Service) CheckReset(ctx context.Context, id meta.ShardID, shards uint32, group string, offset meta.Offset) error {
	stored, err := c.broker.Positions(ctx, id, group)
	if err != nil {
		return err
	}
	if len(stored.Groups) == 0 || stored.Groups[0].Queue == nil {
		return nil
	}
	position := stored.Groups[0]
	finishedEnd := position.Offset
	if ranges := position.Queue.Ranges; len(ranges) > 0 {
		finishedEnd = ranges[len(ranges)-1].Next
	}
	if offset >= finishedEnd {
		return nil
	}
	q := queue.Ref{Stream: id.Stream, Incarnation: id.Incarnation, Shards: shards, Group: group}
	// A shard that does not answer is judged by its own reset.
	forgot, _ := c.queues.AnyShard(ctx, q, func(s QueueShard) bool { return s.ForgotCancellations })
	var losses []string
	if forgot || position.Queue.MayHaveForgottenCancellations() {
		losses = append(losses, fmt.Sprintf("this may run jobs that were cancelled, because %s remembers only the last 1000 cancellations of a shard", q))
	}
	if skipped := position.Unfinished(stored.Start, offset); skipped > 0 {
		losses = append(losses, fmt.Sprintf("in shard %d of %s, this marks %s before offset %d as done", id.Shard, q, unit.Count(skipped, "unfinished job"), offset))
	}
	if len(losses) == 0 {
		return nil
	}
	return meta.Errorf(meta.ErrUnconfirmed, "%s", strings.Join(losses, ", and "))
}
