package queueapi

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/feature/push"
	"github.com/varve-io/varve/services/internal/feature/queue"
	"github.com/varve-io/varve/services/internal/replica"
)

const (
	// pushWorker is the name under which a queue's activity shows its push.
	pushWorker = "push"
	// pushWait is how long a push without jobs waits for the next.
	pushWait = 5 * time.Second
)

// pushHost implements [push.Queues] and [broker.Pusher].
type pushHost struct {
	*push.Service
	*state
	surveyed atomic.Int64 // When problems last began a survey, in seconds since 1970.
}

func newPushHost(c *state) *pushHost {
	h, o := &pushHost{state: c}, c.opts.Push
	o.Now, o.Logger = c.core.Now, c.core.Logger
	h.Service = push.New(h, o)
	return h
}

// Push also renews the stream's TTL, as a waiting worker does. A retry may be due much later than that.
func (h *pushHost) Push(ctx context.Context, q queue.Ref, id meta.ShardID, needed func() bool) {
	var renewal sync.WaitGroup
	defer renewal.Wait()
	renewing, stop := context.WithCancel(ctx)
	defer stop()
	renewal.Go(func() { h.queueHost.KeepInUse(renewing, q, func() bool { return true }) })
	h.Service.Push(ctx, q, id, needed)
}

func (h *pushHost) ActivePush(id meta.ShardID, group string) (queue.Push, bool) {
	return h.queues.ActivePush(id, group)
}

func (h *pushHost) Await(ctx context.Context, q queue.Ref, id meta.ShardID) (bool, error) {
	reply, err := queue.Ask(ctx, h.queues.Serve, q, id, queue.WaitRequest{Timeout: pushWait, ForPush: true})
	if reply.Missing || reply.WrongWorker {
		return false, replica.ErrQueueChanged
	} else if reply.Result {
		err = h.core.AdmitOut(ctx, h.core.BrokerCaller(), q.Stream.Namespace)
	}
	return reply.Result, err
}

func (h *pushHost) Take(ctx context.Context, q queue.Ref, id meta.ShardID, limit int) ([]push.Leased, error) {
	feed, err := h.queueHost.Feed(ctx, q)
	if err != nil {
		return nil, err
	}
	deliveries, err := h.take(ctx, q, id, limit)
	jobs := make([]push.Leased, len(deliveries))
	for i := range deliveries {
		jobs[i].Delivery = deliveries[i]
		if feed != nil {
			jobs[i].Purged = h.broker.Purges().Check(&deliveries[i].Record.Record)
		}
	}
	return jobs, err
}

func (h *pushHost) take(ctx context.Context, q queue.Ref, id meta.ShardID, limit int) ([]Delivery, error) {
	return h.tracker.receive(q, pushWorker, func() ([]Delivery, error) {
		reply, err := queue.Ask(ctx, h.queues.Serve, q, id, queue.TakeRequest{Limit: limit, ForPush: true})
		if err := h.identify(ctx, q, reply.Result); err != nil {
			return nil, err
		}
		h.chargeDeliveries(q, reply.Result)
		return reply.Result, err
	})
}

func (h *pushHost) Settle(ctx context.Context, q queue.Ref, how queue.Settlement) []error {
	// A failure may be an outage, which the other shards see too.
	if how.Action == queue.Nack {
		if st, err := h.broker.Streams().GetHeld(ctx, q.Stream, q.Incarnation); err == nil {
			q.Shards = st.Shards
			h.queues.ExchangeStreaks(ctx, q)
		}
	}
	q.Shards = meta.ShardLimit // The receipts are this broker's own.
	outcomes := h.queues.Settle(ctx, q, how)
	h.tracker.settled(q, pushWorker, &how, outcomes)
	return outcomes
}

func (h *pushHost) Inherit(ctx context.Context, id meta.ShardID, has []replica.Position) error {
	ctx, cancel := context.WithTimeout(ctx, h.core.Throttle)
	defer cancel()
	lacking := map[meta.StreamName]bool{} // The internal streams of the queues that the shard does not have.
	err := h.core.EachStream(ctx, meta.InternalNamespace, meta.DeadLetterPrefix(id.Stream, id.Incarnation), func(row catalog.StreamRow) {
		if row.Shards == queue.InternalShards {
			lacking[row.Name] = true
		}
	})
	for i := range has {
		delete(lacking, meta.DeadLetterStream(id.Stream, id.Incarnation, has[i].Group))
	}
	if err != nil || len(lacking) == 0 {
		return err
	}
	queues, err := h.opts.ListQueues(ctx, id.Stream, id.Incarnation)
	for _, group := range queues {
		if err == nil && lacking[meta.DeadLetterStream(id.Stream, id.Incarnation, group)] {
			err = h.queues.InheritPush(ctx, id, group)
		}
	}
	return err
}
