package feature_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// This file has corner cases of probing, of the rate limit and of handovers.

var errHandlerFailed = errors.New("the handler failed")

// workDuring runs a worker for some simulated time.
func (w *queueWorld) workDuring(d time.Duration, concurrency int, handle func(*sdk.Job) error) {
	w.T.Helper()
	ctx, cancel := context.WithTimeout(w.ctx, d)
	defer cancel()
	w.ok(w.Work(ctx, func(_ context.Context, j *sdk.Job) error { return handle(j) }, sdk.WorkOptions{Concurrency: concurrency}))
}

func TestOutageThatBeginsWhileJobsRunBuriesNone(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, append(slices.Repeat([]string{"slow"}, 29), "quick")...)
		began := time.Now()
		w.workDuring(time.Minute, 30, func(j *sdk.Job) error {
			if string(j.Value) == "quick" { // It is delivered last, and ends before the outage.
				return nil
			}
			time.Sleep(500 * time.Millisecond)
			if time.Since(began) < 10*time.Second {
				return errHandlerFailed
			}
			return nil
		})
		if n := len(w.letters()); n != 0 {
			t.Errorf("%d of 30 jobs are dead letters, want none", n)
		}
	})
}

func TestOutageWithOneSlowlyFailingWorkerBuriesNoJob(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, slices.Repeat([]string{"job"}, 30)...)
		w.workDuring(2*time.Minute, 1, func(*sdk.Job) error {
			time.Sleep(3 * time.Second) // The connection to the database times out.
			return errHandlerFailed
		})
		if n := len(w.letters()); n != 0 {
			t.Errorf("%d of 30 jobs are dead letters, want none", n)
		}
	})
}

func TestQuicklyFailingJobsDoNotThrottleSlowGoodOnes(t *testing.T) {
	finished := func(settings sdk.QueueSettings) int64 {
		var good atomic.Int64
		withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
			w.configure(settings)
			w.add(0, slices.Repeat([]string{"job"}, 2000)...)
			w.workDuring(2*time.Minute, 100, func(j *sdk.Job) error {
				if j.Offset%10 == 0 {
					return errHandlerFailed
				}
				time.Sleep(8*time.Second + time.Duration(j.Offset*37%40)*100*time.Millisecond)
				good.Add(1)
				return nil
			})
		})
		return good.Load()
	}
	if with, without := finished(sdk.QueueSettings{}), finished(sdk.QueueSettings{OutageGrace: -1}); with < without*9/10 {
		t.Errorf("%d good jobs finished with probing and %d without, want about as many", with, without)
	}
}

func TestRateLimitServesAWorkerThatPollsRarely(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		w.set(&varvev1.QueueSettings{RateLimit: new(1.0 / 60)})
		w.add(1, slices.Repeat([]string{"job"}, 20)...)
		delivered := 0
		for range 20 {
			jobs, err := w.Receive(w.ctx, 1, 0)
			w.ok(err)
			w.ok(w.Ack(w.ctx, jobs...))
			delivered += len(jobs)
			w.Advance(30 * time.Second)
		}
		if delivered < 6 || delivered > 11 {
			t.Errorf("%d jobs were delivered in ten minutes at one a minute, want 6 to 11", delivered)
		}
	})
}

func TestDrainingWorkerOutlastsProbing(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, slices.Repeat([]string{"job"}, 30)...)
		began := time.Now()
		w.ok(w.Work(w.ctx, func(context.Context, *sdk.Job) error {
			if time.Since(began) < 20*time.Second {
				return errHandlerFailed
			}
			return nil
		}, sdk.WorkOptions{Idle: time.Second, Drain: true}))
		if n := w.describe().GetShards()[0].GetBacklog(); n != 0 {
			t.Errorf("the worker returned with a backlog of %d, want 0", n)
		}
	})
}

// The lease is longer than the test, so a job whose lease reaches no worker stays unfinished.
func TestBusyQueueRunsEachJobOnceThroughRollingRestarts(t *testing.T) {
	withQueue(t, 4, func(t *testing.T, w *queueWorld) {
		const perShard = 500
		w.configure(sdk.QueueSettings{Lease: time.Hour})
		for shard := range uint32(4) {
			w.add(shard, slices.Repeat([]string{"job"}, perShard)...)
		}
		w.Delay(2*time.Millisecond, 5*time.Millisecond)
		var seen sync.Map
		var worker sync.WaitGroup
		worker.Go(func() {
			w.workDuring(90*time.Second, 4, func(j *sdk.Job) error {
				if _, again := seen.LoadOrStore(fmt.Sprint(j.Shard, j.Offset), true); again {
					t.Errorf("offset %d of shard %d ran twice", j.Offset, j.Shard)
				}
				time.Sleep(time.Duration(j.Offset%7) * 15 * time.Millisecond)
				return nil
			})
		})
		for _, n := range slices.Repeat(w.Running(), 2) {
			time.Sleep(2 * time.Second)
			w.ok(n.Stop())
			n.Start()
			w.AwaitHealthy()
		}
		worker.Wait()
		for _, s := range w.describe().GetShards() {
			if s.GetBacklog() != 0 {
				_, ran := seen.Load(fmt.Sprint(s.GetShard(), s.GetPosition()))
				t.Errorf("the shard is {%v}, want no backlog; its first unfinished job has run: %t", s, ran)
			}
		}
	})
}
