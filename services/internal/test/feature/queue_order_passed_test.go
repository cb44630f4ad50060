package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/sdk/batch"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// whileOpenInFirstShard calls f while a transaction has a record in the shard 0 of at most two.
func (w *queueWorld) whileOpenInFirstShard(f func()) {
	w.T.Helper()
	key := "k"
	for batch.ShardOf([]byte(key), 2) != 0 {
		key += "k"
	}
	w.ok(w.client.Transact(w.ctx, func(tx *sdk.Tx) error {
		w.ok(tx.Append(w.ctx, jobsStream, jobRecord(key, "open", 0)))
		f()
		return nil
	}, sdk.TransactOptions{Timeout: 10 * time.Minute}))
}

func TestAQueueThatBecomesOrderedHasNotPassedAGrowth(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.whileOpenInFirstShard(func() {
			w.Advance(time.Second)
			w.Grow(jobsStream, 2)
			w.Advance(130 * time.Second)
			w.put(1, jobRecord("a", "unordered", 0))
			w.ok(w.await("unordered#1").Ack(w.ctx))
			w.configure(sdk.QueueSettings{Ordered: true})
			w.put(1, jobRecord("a", "newer", 0))
			w.expectNoJobs()
		})
		w.ok(w.await("open#1").Ack(w.ctx))
		w.await("newer#1")
	})
}

func TestALeaderOfAnOrderedQueueRemembersThatItHasPassedAGrowth(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.Grow(jobsStream, 2)
		w.Advance(130 * time.Second)
		w.put(1, jobRecord("a", "1", 0))
		w.ok(w.await("1#1").Ack(w.ctx))
		w.whileOpenInFirstShard(func() {
			w.put(1, jobRecord("a", "2", 0))
			w.await("2#1")
		})
	})
}

func TestJobsThatHaveNotWaitedDoNotPassAGrowth(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.whileOpenInFirstShard(func() {
			w.Advance(time.Second)
			w.Grow(jobsStream, 2)
			w.Advance(130 * time.Second)
			w.add(1, "without a key")
			w.ok(w.await("without a key#1").Ack(w.ctx))
			w.put(1, jobRecord("a", "cancelled", 0), jobRecord("a", "newer", 0))
			w.ok(errorOf(w.jobs().CancelJob(w.ctx, &varvev1.CancelJobRequest{Stream: jobsStream, Group: "workers", Shard: 1, Offset: 1})))
			for range 2 {
				w.expect("")
				w.Advance(time.Second)
			}
		})
		w.ok(w.await("open#1").Ack(w.ctx))
		w.await("newer#1")
	})
}
