package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

func TestAResetKeepsAQueueInTheShardsThatWereAdded(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.Grow(jobsStream, 2)
		w.add(1, "a", "b")
		at := sdk.Position{Shard: 1, Offset: 1}
		_, err := w.client.CommitPosition(w.ctx, jobsStream, "workers", at, sdk.CommitOptions{})
		w.is(err, sdk.ErrGroupInUse)
		_, err = w.client.CommitPosition(w.ctx, jobsStream, "workers", at, sdk.CommitOptions{Rewind: true})
		w.ok(err)
		w.expect("b#1")
	})
}

func TestAWaitingWorkerGetsTheJobsOfANewShard(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		working := make(chan error, 1)
		go func() { working <- w.Work(w.ctx, succeed, sdk.WorkOptions{Limit: 1}) }()
		w.Advance(3 * time.Second)
		w.Grow(jobsStream, 2)
		w.add(1, "a")
		w.Within(2*time.Second, "the worker gets the job", func() bool { return len(working) > 0 })
		w.ok(<-working)
	})
}
