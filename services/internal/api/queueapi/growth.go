package queueapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/queue"
)

// This file brings a queue to the shards that its stream has gained.

// growthPoll is how often a waiting receive looks for new shards.
const growthPoll = 500 * time.Millisecond

var errGrown = errors.New("the stream may have gained shards")

// receive is [queue.Service.Receive] that also waits for the shards that are added meanwhile.
func (s Queues) receive(ctx context.Context, q queue.Ref, limit int, wait time.Duration, mustExist bool) ([]Delivery, error) {
	for deadline := time.Now().Add(wait); ; wait = max(time.Until(deadline), 0) {
		st, err := s.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation)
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
				if s.core.Pause(waiting, growthPoll) != nil {
					return
				}
			}
		})
		deliveries, err := s.queues.Receive(waiting, q, limit, wait, mustExist)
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

// ExtendQueue precedes a commit. If the group is a queue from before the shard was added, it creates
// the queue there. The commit would otherwise make it a consumer group in that shard.
func (c Service) ExtendQueue(ctx context.Context, id meta.ShardID, group string) error {
	if id.Shard == 0 {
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

// RefuseOrderedQueues fails if a stream that is to gain shards has an ordered queue, and keys would move between its
// old shards. Those go on delivering until they hear of the growth, whereas an added shard waits from the start.
func (c Service) RefuseOrderedQueues(ctx context.Context, name meta.StreamName, shards uint32) error {
	row, err := c.catalog.Stream(ctx, name)
	if err != nil || shards <= row.Shards {
		return err
	}
	keepsOrder := c.catalog.Enabled(catalog.FeatureSafeDefaults)
	if keepsOrder && shards%row.Shards == 0 {
		return nil
	}
	// Only a stream with queues depends on its first shard.
	letters, _, err := c.catalog.Streams().List(ctx, meta.InternalNamespace, meta.DeadLetterPrefix(name, row.Incarnation), "", 1)
	if err != nil || len(letters) == 0 {
		return err
	}
	queues, err := c.opts.ListQueues(ctx, name, row.Incarnation)
	for i := 0; i < len(queues) && err == nil; i++ {
		q := queue.Ref{Stream: name, Incarnation: row.Incarnation, Shards: 1, Group: queues[i]}
		var d queue.Description
		if d, err = c.queues.Inspect(ctx, q); d.Settings.Ordered == queue.On {
			advice := fmt.Sprintf("ask for a multiple of %d shards", row.Shards)
			if !keepsOrder {
				advice = "upgrade every broker, run `varve feature finalize --all`, and " + advice
			}
			return meta.Invalidf("%s is ordered, and %d shards would let later jobs of a key overtake earlier ones: %s", q, shards, advice)
		}
	}
	if err != nil {
		return meta.Errorf(meta.ErrUnavailable, "stream %s is unchanged, because its queues cannot be read: %v", name, err)
	}
	return nil
}
