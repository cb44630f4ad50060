package feature_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func TestAWorkerNeverChangesItsQueue(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		first := sdk.QueueSettings{Filter: "role=user", MaxAttempts: 3}
		w.ok(errorOf(w.Ensure(w.ctx, first)))
		for _, same := range []sdk.QueueSettings{first, {}, {MaxAttempts: 3, Unordered: true, OutageGrace: 15 * time.Minute, JobTimeout: -1}} {
			w.ok(errorOf(w.Ensure(w.ctx, same)))
		}
		for name, other := range map[string]sdk.QueueSettings{
			"filter": {Filter: "role=agent"}, `not ""`: {NoFilter: true}, "max-attempts": {MaxAttempts: 1}, "ordered": {Ordered: true},
			"lease": {Lease: time.Hour}, "max-unfinished": {MaxUnfinished: 1}, "job-timeout": {JobTimeout: time.Second},
			"backoff": {RetryDelay: time.Second}, "max-backoff": {MaxRetryDelay: time.Hour}, "rate-limit": {RateLimit: 1},
			"outage-grace": {OutageGrace: -1}, "expire-jobs": {ExpireJobs: true},
		} {
			_, err := w.Ensure(w.ctx, other)
			w.is(err, sdk.ErrExists)
			if text := fmt.Sprint(err); !strings.Contains(text, name) || !strings.Contains(text, "varve queue configure") {
				t.Errorf("the error is %q, want it to name %s and the command that changes it", text, name)
			}
		}
		_, err := w.Any().Client.Queues.ConfigureQueue(w.ctx, &varvev1.ConfigureQueueRequest{
			Stream: jobsStream, Group: "workers", Mode: varvev1.ConfigureMode_CONFIGURE_MODE_CREATE,
		})
		if connect.CodeOf(err) != connect.CodeAlreadyExists {
			t.Errorf("creating the queue again returns %v, want that it exists", err)
		}
		w.put(1, roleRecord("user", "kept", 0), roleRecord("agent", "skipped", 0))
		w.expect("kept#1")

		w.configure(sdk.QueueSettings{MaxAttempts: 1})
		w.ok(errorOf(w.Ensure(w.ctx, sdk.QueueSettings{MaxAttempts: 1})))
	})
}

func TestOneOfTwoWorkersThatStartTogetherDecidesTheSettings(t *testing.T) {
	withQueue(t, 6, func(t *testing.T, w *queueWorld) {
		w.Delay(time.Millisecond, 5*time.Millisecond)
		roles := []string{"a", "b", "c"}
		results := make([]error, len(roles))
		var starting sync.WaitGroup
		for i, role := range roles {
			q := w.Nodes[i].SDK().Queue(jobsStream, "workers")
			starting.Go(func() { _, results[i] = q.Ensure(w.ctx, sdk.QueueSettings{Filter: "role=" + role}) })
		}
		starting.Wait()
		winner := slices.Index(results, nil)
		if winner < 0 {
			t.Fatalf("the workers got %v, want one success", results)
		}
		for _, err := range slices.Delete(results, winner, winner+1) {
			w.is(err, sdk.ErrExists)
		}
		for shard := range uint32(6) {
			w.put(shard, roleRecord("a", "a", 0), roleRecord("b", "b", 0), roleRecord("c", "c", 0))
		}
		w.expect(strings.TrimSpace(strings.Repeat(roles[winner]+"#1 ", 6)))
	})
}

func TestAnotherReceiverCannotChangeTheFilter(t *testing.T) {
	withPush(t, 1, func(_ *testing.T, w *pushWorld) {
		push := func(path, filter string) error {
			return errorOf(w.ConfigurePush(w.ctx, sdk.PushOptions{URL: "http://" + receiverAddress + path, Settings: sdk.QueueSettings{Filter: filter}}))
		}
		w.configure(sdk.QueueSettings{Filter: "role=user"})
		w.is(push("/a", "role=agent"), sdk.ErrExists)
		w.is(errorOf(w.DescribePush(w.ctx)), sdk.ErrNotFound)
		w.ok(push("/a", "role=user"))
		w.is(push("/b", "role=agent"), sdk.ErrExists)
		w.ok(push("/a", "role=agent"))
	})
}

func TestARunningWorkerDoesNotBringBackItsDeletedQueue(t *testing.T) {
	t.Run("queue delete", func(t *testing.T) {
		deleteUnderAWorker(t, func(w *queueWorld) error { return w.Queue.Delete(w.ctx) })
	})
	t.Run("group delete", func(t *testing.T) {
		deleteUnderAWorker(t, func(w *queueWorld) error { return errorOf(w.client.DeleteGroup(w.ctx, "n/workers", jobsStream)) })
	})
}

func deleteUnderAWorker(t *testing.T, remove func(*queueWorld) error) {
	withQueue(t, 3, func(t *testing.T, w *queueWorld) {
		w.add(0, "a")
		w.add(2, "b")
		ran, ended := make(chan string, 10), make(chan error, 1)
		go func() {
			ended <- w.Work(w.ctx, func(_ context.Context, j *sdk.Job) error {
				ran <- string(j.Value)
				return nil
			})
		}()
		w.Eventually("both jobs are done", func() bool { return len(ran) == 2 && w.figures() == "" })
		w.ok(remove(w))
		w.Eventually("the worker ends", func() bool { return len(ended) > 0 })
		if err := <-ended; !errors.Is(err, sdk.ErrNotFound) || len(ran) != 2 {
			t.Errorf("the worker ended with %v after %d jobs, want that its queue is not found, after 2", err, len(ran))
		}
		w.is(errorOf(w.Describe(w.ctx)), sdk.ErrNotFound)
	})
}

func TestDefaultRetriesOfALoneJobLastAboutAnHour(t *testing.T) {
	wantAnHour := func(t *testing.T, w *queueWorld) {
		began := time.Now()
		for len(w.letters()) == 0 && time.Since(began) < 2*time.Hour {
			time.Sleep(time.Minute)
		}
		if took := time.Since(began); took < 50*time.Minute || took > 80*time.Minute {
			t.Errorf("the job became a dead letter after %s, want about an hour", took)
		}
	}
	t.Run("worker", func(t *testing.T) {
		withQueue(t, 1, func(t *testing.T, w *queueWorld) {
			w.configure(sdk.QueueSettings{})
			w.add(0, "a")
			ctx, stop := context.WithCancel(w.ctx)
			ended := make(chan error, 1)
			go func() { ended <- w.Work(ctx, func(context.Context, *sdk.Job) error { return errHandlerFailed }) }()
			wantAnHour(t, w)
			stop()
			w.ok(<-ended)
		})
	})
	t.Run("push", func(t *testing.T) {
		withPush(t, 1, func(t *testing.T, w *pushWorld) {
			w.answer(func(out http.ResponseWriter, _ pushCall) { out.WriteHeader(http.StatusInternalServerError) })
			w.push(nil)
			w.add(0, "a")
			wantAnHour(t, w.queueWorld)
		})
	})
}

func TestLoweringTheAttemptsBuriesARetryingJobAtOnce(t *testing.T) {
	for _, newLeader := range []bool{false, true} {
		t.Run(fmt.Sprint("new leader: ", newLeader), func(t *testing.T) {
			withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
				w.configure(sdk.QueueSettings{Ordered: true})
				w.put(0, jobRecord("k", "bad", 0), jobRecord("k", "next", 0))
				w.ok(w.expect("bad#1")[0].Nack(w.ctx, 24*time.Hour, "no"))
				if newLeader {
					w.restartLeader(0)
				}
				w.configure(sdk.QueueSettings{MaxAttempts: 1})
				w.Within(5*time.Second, "the job has a dead letter", func() bool { return len(w.letters()) == 1 })
				w.await("next#1")
			})
		})
	}
}

func TestASearchByKeyFindsDeadLetters(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.put(0, jobRecord("bob", "b1", 0), jobRecord("ada", "a1", 0), jobRecord("ada", "a2", 0), jobRecord("ada", "a3", 0))
		jobs := w.expect("a1#1 a2#1 a3#1 b1#1")
		for _, j := range []*sdk.Job{jobs[3], jobs[0], jobs[1]} {
			w.ok(j.Reject(w.ctx, "invalid"))
		}
		listed := w.wantJobs(sdk.JobsOptions{Key: "ada"}, "0:3 ada running, 0:1 ada dead, 0:2 ada dead")
		if listed[1].Reason != "invalid" {
			t.Errorf("the dead job is %+v, want the reason of its letter", listed[1])
		}
		w.wantJobs(sdk.JobsOptions{All: true}, "0:3 ada running")
	})
}

func TestBlockedJobsDoNotCountAsReady(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		want := func(ready, blocked uint64) {
			t.Helper()
			s := w.describe().GetShards()[0]
			if s.GetReady() != ready || s.GetBlocked() != blocked || (s.GetOldestReadyTime() != nil) != (ready > 0) {
				t.Errorf("the shard is {%v}, want %d ready and %d blocked jobs", s, ready, blocked)
			}
		}
		w.configure(sdk.QueueSettings{Ordered: true})
		w.put(0, jobRecord("ada", "a1", 0), jobRecord("ada", "a2", 0), jobRecord("ada", "a3", 0), jobRecord("ada", "later", time.Hour))
		jobs, err := w.Receive(w.ctx, 1, time.Second)
		w.ok(err)
		want(0, 2)
		w.ok(jobs[0].Nack(w.ctx, time.Hour, "no"))
		w.put(0, jobRecord("bob", "b1", 0))
		w.restartLeader(0)
		want(1, 2)
	})
}
