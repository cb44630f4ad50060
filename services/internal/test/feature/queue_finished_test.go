package feature_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
)

// These tests check that finished and cancelled jobs stay finished, and that jobs keep their ids.

func (w *queueWorld) resetTo(ctx context.Context, offset uint64) error {
	return errorOf(w.client.CommitPosition(ctx, jobsStream, "workers", sdk.Position{Offset: offset}, sdk.CommitOptions{Rewind: true}))
}

func TestAResetKeepsCancellations(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.put(0, jobRecord("", "cancelled", 0), jobRecord("", "early", time.Minute), jobRecord("", "never", time.Minute),
			jobRecord("", "late", time.Minute), jobRecord("", "done", 0))
		w.wantCancel(0, "CANCELLED")
		w.ok(w.expect("done#1")[0].Ack(w.ctx))
		w.wantCancel(2, "CANCELLED")

		w.ok(w.resetTo(w.ctx, 5))
		w.ok(w.resetTo(w.ctx, 0))
		w.wantStates("CANCELLED DELAYED CANCELLED DELAYED WAITING")
		w.ok(w.expect("done#1")[0].Ack(w.ctx))
		w.restartLeader(0) // The new leader finds the delayed jobs by a scan.
		w.Advance(2 * time.Minute)
		w.expect("early#1 late#1")
		w.wantStates("CANCELLED RUNNING CANCELLED RUNNING DONE")
	})
}

func TestAResetOverForgottenCancellationsAsksFirst(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		const jobs = 1001
		w.configure(sdk.QueueSettings{})
		w.add(0, slices.Repeat([]string{"job"}, jobs)...)
		for offset := range uint64(jobs) {
			w.wantCancel(offset, "CANCELLED")
		}
		w.is(w.resetTo(w.ctx, 0), sdk.ErrUnconfirmed)
		w.ok(w.resetTo(w.ctx, jobs))
		w.expect("")
		for _, n := range w.Nodes { // Two of them forward the request.
			w.client = n.SDK()
			w.ok(w.resetTo(sdk.Confirmed(w.ctx), 0))
			w.ok(w.expect("job#1")[0].Ack(w.ctx))
		}
	})
}

func (w *queueWorld) undeleteAs(snapshot, stream, as string) {
	w.T.Helper()
	request := &sdk.Undelete{Stream: stream, Snapshot: snapshot, As: as, RequestId: snapshot + as}
	w.Eventually("the undelete is done", func() bool {
		progress, err := w.client.UndeleteStream(w.ctx, request)
		w.ok(err)
		return progress.GetDone()
	})
	w.Queue = w.client.Queue(as, "workers")
}

// ids leases the expected jobs and gives them back. It returns their ids in the order of their values.
func (w *queueWorld) ids(want string) (ids []string) {
	w.T.Helper()
	for _, j := range w.expect(want) {
		ids = append(ids, j.ID)
		w.ok(j.Postpone(w.ctx, 0))
	}
	return ids
}

func TestAnUndeleteKeepsJobIDs(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		wantIDs := func(when, jobs string, want []string) {
			t.Helper()
			w.ok(w.Resume(w.ctx))
			if got := w.ids(jobs); !slices.Equal(got, want) {
				t.Errorf("%s, the ids are %v, want %v", when, got, want)
			}
		}
		deleteAndUndelete := func() {
			snapshot := w.Snapshot()
			w.Cluster.Delete(w.shard(0))
			w.undeleteAs(snapshot, jobsStream, jobsStream)
		}
		w.add(1, "a")
		redriven := w.expect("a#1")[0]
		w.ok(redriven.Reject(w.ctx, "no"))
		w.ok(errorOf(w.RedriveAll(w.ctx)))
		w.add(0, "b")
		ids := w.ids("a#1 b#1")
		deleteAndUndelete()
		wantIDs("after an undelete", "a#1 b#1", ids)

		w.add(0, "c")
		ids = w.ids("a#1 b#1 c#1")
		deleteAndUndelete()
		wantIDs("after a second undelete", "a#1 b#1 c#1", ids)

		snapshot := w.Snapshot()
		w.add(0, "d")
		original := w.ids("a#1 b#1 c#1 d#1")
		w.undeleteAs(snapshot, jobsStream, "n/copy")
		wantIDs("in a copy", "a#1 b#1 c#1", ids)
		w.Append(w.Shard("n/copy", 0), "d")
		ids = w.ids("a#1 b#1 c#1 d#1")
		if ids[3] == original[3] {
			t.Errorf("the records that the stream and its copy got at the same offset both have the id %s", ids[3])
		}

		w.Snapshot()
		w.Kill()
		w.Cluster, _ = w.Restored(w.Bucket, restore.Options{})
		w.Queue = w.SDK(sdk.Options{}).Queue("n/copy", "workers")
		wantIDs("after a restore", "a#1 b#1 c#1 d#1", ids)
	})
}

func TestUndeletedQueuesArePaused(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		awaitProblem := func(shown bool) {
			t.Helper()
			w.Within(10*time.Second, "the status is right about the paused queue", func() bool {
				return strings.Contains(w.Health().String(), "an undelete has paused queue workers on stream "+jobsStream+
					": run `varve queue resume "+jobsStream+" --group workers`") == shown
			})
		}
		w.configure(sdk.QueueSettings{})
		w.add(1, "done")
		snapshot := w.Snapshot()
		w.ok(w.expect("done#1")[0].Ack(w.ctx))
		awaitProblem(false)
		w.Cluster.Delete(w.shard(0))
		w.undeleteAs(snapshot, jobsStream, jobsStream)

		w.expect("")
		awaitProblem(true)
		w.configure(sdk.QueueSettings{MaxUnfinished: 7})
		if s := w.describe().GetSettings(); !s.GetPaused() || !s.GetPausedByUndelete() {
			t.Errorf("the settings are {%v}, want a pause by an undelete", s)
		}
		w.ok(w.Pause(w.ctx))
		awaitProblem(false)
		w.expect("")
		w.ok(w.Resume(w.ctx))
		w.expect("done#1")
	})
}
