package feature_test

import (
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestJobsAreFoundAndCancelledByTheirPosition(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "0", "1", "2", "3", "4", "5")
		_, err := w.jobs().CancelJob(w.ctx, &varvev1.CancelJobRequest{Stream: jobsStream, Group: "workers"})
		nodetest.Refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
		w.put(0, jobRecord("", "6", time.Minute), jobRecord("", "7", time.Minute))
		jobs := w.expect("0#1 1#1 2#1 3#1 4#1 5#1")
		w.ok(errors.Join(jobs[0].Ack(w.ctx), jobs[2].Nack(w.ctx, time.Minute, ""), jobs[3].Reject(w.ctx, ""), jobs[4].Reject(w.ctx, "")))
		w.ok(jobs[5].Postpone(w.ctx, time.Minute))
		_, err = w.Redrive(w.ctx, 1)
		w.ok(err)
		w.put(0, jobRecord("", "8", 0), jobRecord("", "9", time.Minute), jobRecord("", "10", time.Minute))
		const states = "DONE RUNNING RETRYING DEAD WAITING DELAYED DELAYED DELAYED WAITING DELAYED DELAYED"
		w.wantStates(states)
		w.Leader(w.shard(0)).Restart(0)
		w.wantStates(states)

		w.wantCancel(0, "DONE")
		w.wantCancel(1, "RUNNING")
		w.wantCancel(3, "DEAD")
		for _, offset := range []uint64{2, 4, 5, 6, 6, 8, 9} {
			w.wantCancel(offset, "CANCELLED")
		}
		w.ok(jobs[1].Ack(w.ctx))
		w.expect("")
		w.Leader(w.shard(0)).Kill()
		w.wantFigures("delayed 2")
		time.Sleep(time.Minute)
		w.wantFigures("ready 2")
		w.ok(w.Ack(w.ctx, w.expect("10#1 7#1")...))
		w.wantStates("DONE DONE CANCELLED DEAD CANCELLED CANCELLED CANCELLED DONE CANCELLED CANCELLED DONE")
		_, err = w.jobs().GetJob(w.ctx, &varvev1.GetJobRequest{Stream: jobsStream, Group: "workers", Offset: 11})
		nodetest.Refused(t, err, varvev1.Reason_REASON_NOT_FOUND)
	})
}

// Rows: Q8
func TestDelayedJobsJoinTheirKeyInTheOrderOfTime(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true})
		w.put(0, jobRecord("k", "fourth", 4*time.Second), jobRecord("k", "second", 2*time.Second), jobRecord("k", "first", 0))
		time.Sleep(3 * time.Second)
		w.put(0, jobRecord("k", "third", 0))
		time.Sleep(3 * time.Second)
		w.put(0, jobRecord("k", "fifth", 0))
		for _, want := range []string{"first#1", "second#1", "third#1", "fourth#1", "fifth#1"} {
			w.ok(w.expect(want)[0].Ack(w.ctx))
			w.Leader(w.shard(0)).Restart(0)
		}
	})
}

// Rows: Q8
func TestARedrivenJobTakesItsKey(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true, Lease: time.Hour})
		w.put(0, jobRecord("k", "a", 0), jobRecord("k", "b", 0), jobRecord("k", "c", 0), jobRecord("k", "d", 0))
		w.ok(w.expect("a#1")[0].Reject(w.ctx, ""))
		w.ok(w.expect("b#1")[0].Reject(w.ctx, ""))
		running := w.expect("c#1")[0]
		_, err := w.RedriveAll(w.ctx)
		w.ok(err)
		for _, want := range []string{"a#1", "b#1", "d#1"} {
			w.put(0, jobRecord("other", "free", 0))
			w.ok(w.expect("free#1")[0].Ack(w.ctx))
			w.Kill()
			w.Start()
			w.expect("")
			w.ok(running.Ack(w.ctx))
			running = w.await(want)
		}
	})
}

func TestFiguresAreTrueWithoutWorkers(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.put(0, jobRecord("", "a", time.Hour), jobRecord("", "b", time.Hour), jobRecord("", "c", 5*time.Minute))
		due := time.Now().Add(5 * time.Minute)
		w.expect("")
		w.put(0, jobRecord("", "unseen", 6*time.Minute), jobRecord("", "unseen", time.Hour))
		w.wantFigures("delayed 5")
		w.AwaitHibernation(w.shard(0))
		_, err := w.Any().Client.Streams.Trim(w.ctx, &varvev1.TrimRequest{Stream: jobsStream, Before: 1, Confirm: true})
		w.ok(err)
		w.wantFigures("delayed 4")
		w.AwaitHibernation(w.shard(0))
		w.Advance(6 * time.Minute)
		w.wantFigures("ready 2, delayed 2")
		if s := w.describe().GetShards()[0]; s.GetOldestReadyTime().AsTime().Sub(due).Abs() > time.Second || s.GetRemoved() != 1 {
			t.Errorf("the shard is {%v}, want a job that is ready since %v, and one removed", s, due)
		}
	}, "--hibernate-after=10s")
}

func TestACancellationAfterAResetCoversTheRedrivenCopy(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.add(0, "a")
		w.ok(w.expect("a#1")[0].Reject(w.ctx, ""))
		_, err := w.RedriveAll(w.ctx)
		w.ok(err)
		_, err = w.client.CommitPosition(w.ctx, jobsStream, "workers", sdk.Position{}, sdk.CommitOptions{Rewind: true})
		w.ok(err)
		w.wantFigures("ready 2")
		w.wantCancel(0, "CANCELLED")
		w.expect("")
	})
}
