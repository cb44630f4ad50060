package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/varve-io/varve/loadtest/cluster"
	"github.com/varve-io/varve/sdk"
)

const (
	queueShards  = 3
	queueWorkers = 4
	// queueLease is short enough for leases to expire within a scenario.
	queueLease    = 2 * time.Second
	queueAttempts = 3
)

// queueLoad is a producer, and workers of one queue that acknowledge, fail, reject and drop jobs.
type queueLoad struct {
	stream  string
	admin   *sdk.Client
	stop    context.CancelFunc // Stops the producer.
	dismiss context.CancelFunc // Stops the workers.
	writing sync.WaitGroup
	working sync.WaitGroup
	history queueHistory
}

// startQueueLoad starts the load on a new stream, in the scenarios that stop, pause or cut off
// brokers. The caller must call finish before it closes l, which owns the clients.
func startQueueLoad(ctx context.Context, l *Load, scenario string) (finish func(context.Context) error) {
	if !slices.Contains([]string{"kill", "pause", "partition", "power", "blackout", "clock", "rolling"}, scenario) {
		return func(context.Context) error { return nil }
	}
	q := &queueLoad{stream: namespace + "/" + scenario + "/queue", admin: l.client()}
	_, err := q.admin.CreateStream(ctx, q.stream, sdk.CreateOptions{Shards: queueShards})
	if err == nil {
		_, err = q.through(q.admin).Configure(ctx, sdk.QueueSettings{Lease: queueLease, MaxAttempts: queueAttempts, OutageGrace: -1})
	}
	if err != nil {
		return func(context.Context) error { return err }
	}
	var writing, working context.Context
	writing, q.stop = context.WithCancel(context.Background())
	working, q.dismiss = context.WithCancel(context.Background())
	for shard := range uint32(queueShards) {
		q.writing.Go(func() {
			for cluster.Sleep(writing, 50*time.Millisecond) == nil {
				// Whatever is stored must be finished, so the outcome does not matter.
				_, _ = q.admin.Append(writing, q.stream, make([]sdk.Record, 2), sdk.AppendOptions{Shard: &shard})
			}
		})
	}
	for i := range queueWorkers {
		queue, random := q.through(l.client()), rand.New(rand.NewPCG(l.seed, uint64(200+i)))
		q.working.Go(func() { q.work(working, queue, random) })
	}
	return q.finish
}

func (q *queueLoad) through(c *sdk.Client) *sdk.Queue { return c.Queue(q.stream, "workers") }

// work is one worker until ctx ends. Its waits are short, because only a receive that began after
// an ack was answered can prove that the ack was ignored.
func (q *queueLoad) work(ctx context.Context, queue *sdk.Queue, random *rand.Rand) {
	for ctx.Err() == nil {
		began := time.Now()
		bounded, cancel := context.WithTimeout(ctx, 2*queueLease)
		jobs, err := queue.Receive(bounded, 1+random.IntN(20), 100*time.Millisecond)
		if err != nil && bounded.Err() == nil {
			q.history.fail("a receive was refused: %v", err)
			_ = cluster.Sleep(ctx, time.Second) // The loop looks at ctx.
		}
		var acks []*sdk.Job
		for _, j := range jobs {
			q.history.delivered(jobOf(&j.Record), j.Attempt, began)
			// After an error, the lease ends by itself.
			switch n := random.IntN(20); {
			case n == 0:
				_ = j.Reject(bounded, "rejected")
			case n == 1: // The worker drops the job.
			case n < 5:
				_ = j.Nack(bounded, time.Duration(n)*20*time.Millisecond, "failed")
			default:
				acks = append(acks, j)
				q.history.ackSent(jobOf(&j.Record))
			}
		}
		if queue.Ack(bounded, acks...) == nil {
			for _, j := range acks {
				q.history.acked(jobOf(&j.Record), time.Now())
			}
		}
		cancel()
	}
}

func jobOf(r *sdk.Record) jobID { return jobID{r.Shard, r.Offset} }

// finish waits until the queue has no backlog, and returns what was wrong.
func (q *queueLoad) finish(ctx context.Context) error {
	q.stop()
	q.writing.Wait()
	ctx, cancel := context.WithTimeout(ctx, cluster.Patience)
	defer cancel()
	tails, err := q.drained(ctx)
	q.dismiss()
	q.working.Wait()
	for letter, failed := range q.through(q.admin).DeadLetters(ctx) {
		if err = errors.Join(err, failed); failed == nil {
			q.history.dead(jobOf(&letter.Record))
		}
	}
	if err = errors.Join(err, q.history.verdict(tails)); err != nil {
		return fmt.Errorf("queue: %w", err)
	}
	return nil
}

// drained returns the next offset of each shard once the queue has no backlog.
func (q *queueLoad) drained(ctx context.Context) ([]uint64, error) {
	for {
		described, err := q.through(q.admin).Describe(ctx)
		if err != nil {
			return nil, err
		}
		var tails []uint64
		for _, s := range described.GetShards() {
			if s.GetBacklog() == 0 {
				tails = append(tails, s.GetTail())
			}
		}
		if len(tails) == queueShards {
			return tails, nil
		}
		if err := cluster.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, fmt.Errorf("the queue still has a backlog: %v: %w", described.GetShards(), err)
		}
	}
}
