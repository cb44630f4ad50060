package feature_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

func (w *queueWorld) limit(q *sdk.Quota) {
	w.T.Helper()
	_, err := w.client.SetQuota(w.ctx, "n", q)
	w.ok(err)
	time.Sleep(2 * time.Second) // Every broker hears of it.
}

// Rows: Q4
func TestADeadLetterWaitsForTheQuotaButNotForAWorker(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, strings.Repeat("x", 600<<10))
		w.limit(&sdk.Quota{StoredBytes: new(uint64(1 << 20))})
		jobs, err := w.Receive(w.ctx, 1, time.Second)
		w.ok(err)
		w.ok(jobs[0].Reject(w.ctx, ""))
		time.Sleep(10 * time.Second)
		if d := w.describe(); d.GetDeadLetters() != 0 || d.GetShards()[0].GetDying() != 1 {
			t.Fatalf("the queue is {%v}, want a job that waits to become a dead letter", d)
		}
		w.moveLeader()
		w.limit(&sdk.Quota{StoredBytes: new(uint64)})
		w.Advance(10 * time.Second)
		if d := w.describe(); d.GetDeadLetters() != 1 || d.GetShards()[0].GetBacklog() != 0 {
			t.Errorf("the queue is {%v}, want only a dead letter", d)
		}
	})
}

func TestAQueueBeyondTheQuotaLeavesNothingBehind(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		w.limit(&sdk.Quota{Queues: new(uint64(1))})
		w.configure(sdk.QueueSettings{})
		second := w.client.Queue(jobsStream, "second")
		_, err := second.Receive(w.ctx, 1, 0)
		w.is(err, sdk.ErrExhausted)
		if names, err := w.client.Queues(w.ctx, jobsStream); err != nil || !slices.Equal(names, []string{"workers"}) {
			t.Errorf("the queues are %v (error %v), want only the first", names, err)
		}
		w.ok(w.Queue.Delete(w.ctx))
		_, err = second.Receive(w.ctx, 1, 0)
		w.ok(err)
	})
}
