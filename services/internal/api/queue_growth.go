package api

import (
	"context"
	"errors"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/queue"
)

// This file brings a queue to the shards that its stream has gained.

// growthPoll is how often a waiting receive looks for new shards.
const growthPoll = 500 * time.Millisecond

var errGrown = errors.New("the stream may have gained shards")

// receive is [queue.Service.Receive] that also waits for the shards that are added meanwhile.
func (s Queues) receive(ctx context.Context, q queue.Ref, limit int, wait time.Duration) ([]Delivery, error) {
	for deadline := time.Now().Add(wait); ; wait = max(time.Until(deadline), 0) {
		st, err := s.broker.Streams().Get(ctx, q.Stream, q.Incarnation)
		if err != nil {
			return nil, err
		}
		q.Shards = st.Shards
		waiting, cancel := context.WithCancelCause(ctx)
		watch := time.AfterFunc(growthPoll, func() {
			for time.Now().Before(deadline) {
				if s.broker.Streams().MayHaveGrown(&st) {
					cancel(errGrown)
				}
				if s.pause(waiting, growthPoll) != nil {
					return
				}
			}
		})
		deliveries, err := s.service.Receive(waiting, q, limit, wait)
		watch.Stop()
		cancel(nil)
		if err == nil || !errors.Is(context.Cause(waiting), errGrown) {
			return deliveries, err
		}
	}
}

// shardGroup is a group in one shard.
type shardGroup struct {
	shard meta.ShardID
	group string
}

// extendQueue precedes a commit. If the group is a queue from before the shard was added, it creates
// the queue there. The commit would otherwise make it a consumer group in that shard.
func (c *core) extendQueue(ctx context.Context, id meta.ShardID, group string) error {
	if id.Shard == 0 || !c.catalog.Enabled(catalog.FeatureManyShards) {
		return nil
	}
	if _, ok := c.positioned.Keep(shardGroup{id, group}); ok {
		return nil
	}
	stored, err := c.broker.Positions(ctx, id, group)
	if err != nil {
		return err
	}
	if len(stored.Groups) > 0 {
		c.positioned.Put(shardGroup{id, group}, struct{}{})
		return nil
	}
	return c.queues.Extend(ctx, id, group)
}
