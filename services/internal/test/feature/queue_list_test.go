package feature_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// wantJobs checks a list of jobs, such as "0:0 a retrying, 0:1 a blocked".
func (w *queueWorld) wantJobs(o sdk.JobsOptions, want string) (jobs []sdk.ListedJob) {
	w.T.Helper()
	var got []string
	for j, err := range w.Jobs(w.ctx, o) {
		w.ok(err)
		jobs, got = append(jobs, j), append(got, fmt.Sprintf("%d:%d %s %s", j.Shard, j.Offset, j.Key, j.State))
	}
	if strings.Join(got, ", ") != want {
		w.T.Fatalf("the jobs with %+v are %q, want %q", o, strings.Join(got, ", "), want)
	}
	return jobs
}

func (w *queueWorld) restartLeader(shard uint32) {
	w.T.Helper()
	w.Leader(w.shard(shard)).Restart(time.Second)
	w.AwaitHealthy()
}

func TestListShowsWhyAKeyWaits(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Ordered: true, Lease: time.Hour})
		w.put(0, jobRecord("ada", "a1", 0), jobRecord("bob", "b1", 0), jobRecord("ada", "a2", 0), jobRecord("ada", "a3", time.Hour), jobRecord("eve", "e1", 0))
		w.put(1, jobRecord("joe", "j1", 0))
		jobs := w.expect("a1#1 b1#1 e1#1 j1#1")
		w.ok(jobs[0].Nack(w.ctx, 30*time.Minute, "the model is down"))
		w.ok(jobs[2].Ack(w.ctx))
		w.ok(jobs[3].Reject(w.ctx, "no"))
		w.put(0, jobRecord("bob", "b2", 0), jobRecord("new", "n1", 0))

		const started = "0:0 ada retrying, 0:1 bob running, 0:2 ada blocked, 0:5 bob blocked"
		listed := w.wantJobs(sdk.JobsOptions{}, started)
		if j := listed[0]; j.Reason != "the model is down" || j.Failures != 1 || time.Until(j.DueTime) < 29*time.Minute {
			t.Errorf("the retrying job is %+v, want its reason, its failure and its due time", j)
		}
		w.wantJobs(sdk.JobsOptions{Key: "ada"}, "0:0 ada retrying, 0:2 ada blocked, 0:3 ada delayed")
		w.restartLeader(0)
		w.wantJobs(sdk.JobsOptions{}, started)
		w.ok(errorOf(w.RedriveAll(w.ctx)))
		w.wantJobs(sdk.JobsOptions{All: true},
			"0:0 ada retrying, 0:1 bob running, 0:2 ada blocked, 0:3 ada delayed, 0:5 bob blocked, 0:6 new waiting, 1:0 joe waiting")
	})
}

func TestListOfJobsHasPages(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		const perShard = 700
		w.configure(sdk.QueueSettings{})
		var want []string
		for shard := range uint32(2) {
			records := make([]sdk.Record, perShard)
			for i := range records {
				records[i] = jobRecord("k", strings.Repeat("x", 500), 0)
				want = append(want, fmt.Sprintf("%d:%d k waiting", shard, i))
			}
			w.put(shard, records...)
		}
		w.wantJobs(sdk.JobsOptions{All: true}, strings.Join(want, ", "))
		w.wantJobs(sdk.JobsOptions{Key: "other"}, "")
		w.wantJobs(sdk.JobsOptions{}, "")
	})
}

func TestRetryNowOutlastsAChangeOfLeader(t *testing.T) {
	for _, restart := range []string{"never", "before", "after"} {
		t.Run(restart, func(t *testing.T) {
			withQueue(t, 1, func(t *testing.T, w *queueWorld) {
				w.put(0, jobRecord("", "failed", 0), jobRecord("", "other", 0), jobRecord("", "postponed", 0), jobRecord("", "scheduled", time.Hour))
				jobs := w.expect("failed#1 other#1 postponed#1")
				w.ok(jobs[0].Nack(w.ctx, time.Hour, "no"))
				w.ok(jobs[1].Nack(w.ctx, time.Hour, "no"))
				w.ok(jobs[2].Postpone(w.ctx, time.Hour))
				if restart == "before" {
					w.restartLeader(0)
				}
				for offset, want := range map[uint64]sdk.JobState{0: sdk.JobWaiting, 2: sdk.JobWaiting, 3: sdk.JobDelayed} {
					if job, err := w.RetryNow(w.ctx, sdk.Position{Offset: offset}); err != nil || job.State != want {
						t.Errorf("job %d is %s after a retry (error %v), want %s", offset, job.State, err, want)
					}
				}
				if restart == "after" {
					w.restartLeader(0)
				}
				if s := w.describe().GetShards()[0]; s.GetReady() != 2 || s.GetRetrying() != 1 {
					t.Errorf("the shard is {%v}, want 2 ready jobs and 1 retrying", s)
				}
				w.expect("failed#2 postponed#1")
			})
		})
	}
}

func TestLastErrorOutlastsTheLastWorker(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.put(0, jobRecord("ada", "a1", 0))
		w.ok(w.expect("a1#1")[0].Nack(w.ctx, time.Hour, "the model is down"))
		w.Advance(time.Minute)
		w.AwaitHibernation(w.shard(0))
		if j := w.wantJobs(sdk.JobsOptions{}, "0:0 ada retrying")[0]; j.Reason != "the model is down" {
			t.Errorf("the job is %+v, want its reason", j)
		}
	}, "--hibernate-after=5s")
}

func TestListHasTheJobsOfAShardThatIsNewerThanItsQueue(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.ok(errorOf(w.client.GrowStream(w.ctx, jobsStream, 2, 0)))
		w.put(1, jobRecord("ada", "a1", 0))
		w.wantJobs(sdk.JobsOptions{All: true}, "1:0 ada waiting")
	})
}
