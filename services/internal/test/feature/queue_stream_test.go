package feature_test

import (
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/queueapi"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAQueueFinishesTheJobsOfAClosedStream(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a", "b", "c")
		_, err := w.client.CloseStream(w.ctx, jobsStream)
		w.ok(err)
		jobs := w.expect("a#1 b#1 c#1")
		w.ok(errors.Join(jobs[0].Ack(w.ctx), jobs[1].Reject(w.ctx, ""), jobs[2].Ack(w.ctx)))
		w.AwaitHibernation(w.shard(0))
		redrive := queueapi.ResolveRequest{QueueRef: queueapi.QueueRef{Stream: api.StreamRef{Name: jobsStream}, Group: "workers"}, All: true}
		_, err = w.Nodes[0].API.Queues.ResolveDeadLetters(w.ctx, api.Caller{}, redrive)
		w.ok(err)
		w.ok(w.expect("b#1")[0].Ack(w.ctx))
		if jobs, err := w.Receive(w.ctx, 1, 10*time.Second); err != nil || len(jobs) > 0 {
			t.Errorf("a receive at the end = %v, %v, want neither a job nor an error", jobs, err)
		}
	}, "--hibernate-after=10s")
}

func TestAQueueDeliversTheShardsThatAStreamGains(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := c.Context()
		c.Create("n/s", 1)
		q := c.SDK(sdk.Options{}).Queue("n/s", "q")
		want, err := q.Configure(ctx, sdk.QueueSettings{MaxAttempts: 2})
		if err != nil {
			t.Fatal(err)
		}
		if jobs, err := q.Receive(ctx, 1, 0); err != nil || len(jobs) > 0 {
			t.Fatalf("jobs of the empty queue = %v, %v, want none", jobs, err)
		}
		c.Fill(c.Grow("n/s", 3), 1)
		for range 3 {
			jobs, err := q.Receive(ctx, 1, 10*time.Second)
			if err != nil || len(jobs) != 1 {
				t.Fatalf("jobs = %v, %v, want one", jobs, err)
			}
			if err := q.Ack(ctx, jobs...); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := q.Configure(ctx, sdk.QueueSettings{}); err != nil || got != want {
			t.Errorf("settings after the growth = %+v, %v, want %+v", got, err, want)
		}
		if d, err := q.Describe(ctx); err != nil || len(d.GetShards()) != 3 {
			t.Errorf("description = %v, %v, want three shards", d, err)
		}
	})
}
