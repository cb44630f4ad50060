package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/services/internal/base/job"
)

// Every shard that needs a leader and has no client is woken through one queue: for its retention, for a feed, or
// because an earlier wake was interrupted. Each shard has its own back-off there, so one that cannot be woken delays
// no other.

// wakers is how many shards are woken at once.
const wakers = 32

// wakeKey identifies an item of the queue.
type wakeKey struct {
	shard  meta.ShardID
	reason string
}

const (
	forRetention   = "its retention"
	forFeeds       = "its feeds"
	forEarlierWake = "an interrupted wake"
)

func (k wakeKey) String() string { return fmt.Sprintf("waking shard %s for %s", k.shard, k.reason) }

func newWakeQueue() *job.Queue {
	return job.NewQueue(job.QueueOptions{
		Name: job.Wake, Workers: wakers, Timeout: time.Minute, Retry: job.Backoff{First: time.Second, Max: 10 * time.Second},
	})
}

// awaitCapacity slows waking down while the broker is short of memory, or opens shards faster than it can hibernate
// others. It refuses nothing, because a shard that wakes for background work finishes it or frees space.
func (b *Broker) awaitCapacity(ctx context.Context) {
	job.Sleep(ctx, time.Duration(b.memory.shortage()*float64(maxMemoryWait)))
	b.evictor.admit(ctx)
}

// wake gives a shard a leader, on this broker or on another. It succeeds too if the shard no longer exists.
func (b *Broker) wake(ctx context.Context, id meta.ShardID) error {
	b.awaitCapacity(ctx)
	_, err := b.Lead(ctx, id)
	if elsewhere(err) || errors.Is(err, meta.ErrNotFound) {
		return nil
	}
	return err
}
