package feature_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func keyed(value string) sdk.Record { return sdk.Record{Key: []byte(value[:1]), Value: []byte(value)} }

// Rows: Q8
func TestAnOrderedQueueKeepsAKeyThroughRetriesAndFailover(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.send(keyed("a1"), keyed("a2"), keyed("b1"), keyed("b2"), keyed("a3"))
		jobs := w.expect("a1#1 b1#1")
		w.ok(jobs[0].Nack(w.ctx, 20*time.Second, ""))
		w.ok(jobs[1].Ack(w.ctx))
		w.moveLeader()
		w.finish("b2#1")
		w.expect("")
		time.Sleep(20 * time.Second)
		w.ok(w.expect("a1#2")[0].Reject(w.ctx, ""))
		w.expect("a2#1")
		w.Grow(jobsStream, 2)
		_, err := w.client.GrowStream(w.ctx, jobsStream, 3, 0)
		w.is(err, sdk.ErrInvalid)
		w.configureConfirmed(sdk.QueueSettings{Unordered: true})
		w.Grow(jobsStream, 3)
		w.expect("a2#1 a3#1")
	})
}

// Rows: Q8
func TestABusyKeyHoldsBackNoOther(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.send(append(slices.Repeat([]sdk.Record{keyed("a")}, 25_000), keyed("b"))...)
		w.expect("a#1 b#1")
	})
}

func TestAPausedQueueDeliversNothingAlsoInNewShards(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.is(w.Pause(w.ctx), sdk.ErrNotFound)
		w.add(0, "a")
		jobs := w.expect("a#1")
		w.ok(w.Pause(w.ctx))
		w.ok(jobs[0].Ack(w.ctx))
		w.configure(sdk.QueueSettings{MaxAttempts: 2})
		w.moveLeader()
		w.Grow(jobsStream, 2)
		w.add(0, "b")
		w.add(1, "c")
		w.Settle()
		w.expect("")
		w.ok(w.Resume(w.ctx))
		w.expect("b#1 c#1")
	})
}

func TestAJobTimeoutEndsAnAttempt(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{JobTimeout: 5 * time.Second, Lease: time.Second, MaxAttempts: 1})
		w.add(0, "obeys", "ignores")
		w.ok(w.Work(w.ctx, func(ctx context.Context, j *sdk.Job) error {
			if string(j.Value) == "ignores" {
				time.Sleep(20 * time.Second)
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		}, sdk.WorkOptions{Concurrency: 2, Limit: 2}))
		letters := w.letters()
		if len(letters) != 2 || slices.ContainsFunc(letters, func(l sdk.DeadLetter) bool { return !strings.Contains(l.Reason, "timed out") }) {
			t.Errorf("the dead letters are %+v, want two that timed out", letters)
		}
		if s, err := w.Configure(w.ctx, sdk.QueueSettings{JobTimeout: -1}); err != nil || s.JobTimeout != 0 {
			t.Errorf("after its removal the timeout is %v (error %v)", s.JobTimeout, err)
		}
	})
}

func TestEveryFigureOfLagCountsAllWaitingWork(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.send(delayed("later", time.Hour))
		w.rejectInTurn(3)
		w.Settle()
		_, err := w.Redrive(w.ctx, 0)
		w.ok(err)
		positions, err := w.client.Positions(w.ctx, sdk.Shard{Stream: jobsStream}, "")
		w.ok(err)
		progress, err := w.Any().Client.Consumers.GetProgress(w.ctx, &varvev1.GetProgressRequest{Group: "n/workers", Stream: jobsStream})
		w.ok(err)
		const labels = `{group="workers",namespace="n"}`
		metrics := w.Leader(w.shard(0)).Scrape()
		got := [...]uint64{
			positions[0].Behind(), progress.GetShards()[0].GetLag(),
			uint64(metrics["varve_group_lag_records"+labels]), uint64(metrics["varve_queue_dead_letter_records"+labels]),
		}
		if got != [...]uint64{2, 2, 2, 2} {
			t.Errorf("three figures of lag and the gauge of dead letters = %v, want 2 each", got)
		}
	})
}

func TestTheFirstFigureOfLagWaitsForASlowBucket(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.rejectInTurn(1)
		w.Settle()
		_, err := w.Redrive(w.ctx, 0)
		w.ok(err)
		w.Snapshot()
		w.Kill()
		c, _ := w.Restored(w.Bucket, restore.Options{})
		c.Any().Faults.Inject(fault.Fault{Op: fault.Get, Delay: 600 * time.Millisecond, Times: -1})
		progress, err := c.Any().Client.Consumers.GetProgress(c.Context(), &varvev1.GetProgressRequest{Group: "n/workers", Stream: jobsStream})
		if err != nil || progress.GetShards()[0].GetLag() != 1 {
			t.Errorf("the progress is {%v} (error %v), want a lag of 1", progress, err)
		}
	})
}
