package feature_test

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// expectNoJobs gives the cursors time to look at the other shards.
func (w *queueWorld) expectNoJobs() {
	w.T.Helper()
	for range 3 {
		w.expect("")
		w.Advance(time.Second)
	}
}

func TestAResetDoesNotPassAGrowth(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.whileOpenInFirstShard(func() {
			w.Advance(time.Second)
			w.Grow(jobsStream, 2)
			w.Advance(130 * time.Second)
			w.put(1, jobRecord("a", "skipped", 0), jobRecord("a", "newer", 0))
			w.expect("")
			w.ok(errorOf(w.client.CommitPosition(w.ctx, jobsStream, "workers", sdk.Position{Shard: 1, Offset: 1}, sdk.CommitOptions{Rewind: true})))
			w.expectNoJobs()
		})
		w.ok(w.await("open#1").Ack(w.ctx))
		w.await("newer#1")
	})
}

// A restore sets each shard back by itself, so the cursor of one says nothing about the others.
func TestARestoredCursorDoesNotPassAGrowth(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.Grow(jobsStream, 2)
		w.Advance(130 * time.Second)
		w.put(1, jobRecord("a", "1", 0))
		w.ok(w.await("1#1").Ack(w.ctx))
		w.Advance(11 * time.Minute)
		w.crashAndRestore()
		w.whileOpenInFirstShard(func() {
			w.put(1, jobRecord("a", "2", 0))
			w.expectNoJobs()
		})
		w.Eventually("the job runs once the old shard can answer", func() bool {
			jobs, err := w.Receive(w.ctx, 10, time.Second)
			w.ok(err)
			return slices.ContainsFunc(jobs, func(j *sdk.Job) bool { return string(j.Value) == "2" })
		})
	})
}
