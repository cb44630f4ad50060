package feature_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

// startGoWorker runs a worker until stop is called.
func (w *queueWorld) startGoWorker(handle func(context.Context, *sdk.Job) error, o sdk.WorkOptions) (stop func()) {
	ctx, cancel := context.WithCancel(w.ctx)
	ended := make(chan error, 1)
	go func() { ended <- w.Work(ctx, handle, o) }()
	return func() {
		cancel()
		w.ok(<-ended)
	}
}

// takeTime is a job that obeys its context.
func takeTime(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// The worker talks to the first broker. Jobs end before, during and after the failover.
func TestGoWorkerOutlastsABroker(t *testing.T) {
	for name, tc := range map[string]struct {
		leader, victim int
		hangs          bool
	}{
		"the leader dies": {1, 1, false}, "the leader hangs": {1, 1, true}, "its broker hangs": {1, 0, true}, "its broker leads and hangs": {0, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 1, func(t *testing.T, w *queueWorld) {
				w.configure(sdk.QueueSettings{Lease: 6 * time.Second})
				w.add(0, "a", "b", "c", "d")
				w.Lead(w.Nodes[tc.leader], w.shard(0))
				var starts atomic.Int32
				defer w.startGoWorker(func(ctx context.Context, j *sdk.Job) error {
					starts.Add(1)
					return takeTime(ctx, time.Duration(j.Offset*j.Offset)*3*time.Second)
				}, sdk.WorkOptions{Concurrency: 8})()
				time.Sleep(1900 * time.Millisecond) // The first extension is nearly due.
				if tc.hangs {
					defer w.Nodes[tc.victim].Pause()()
				} else {
					w.Nodes[tc.victim].Kill()
				}
				time.Sleep(30 * time.Second)
				w.awaitEmpty()
				if n := starts.Load(); n != 4 {
					t.Errorf("4 jobs started %d times", n)
				}
			})
		})
	}
}

func TestGoWorkerAndProducerOutlastAnOutage(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Lease: 15 * time.Second, MaxAttempts: 1})
		w.add(0, "ends in the outage", "obeys its context", "returns nil when it is stopped")
		var starts [4]atomic.Int32
		defer w.startGoWorker(func(ctx context.Context, j *sdk.Job) error {
			switch n := starts[j.Offset].Add(1); {
			case j.Offset == 0:
				time.Sleep(2 * time.Second)
			case j.Offset == 1 && n == 1:
				return takeTime(ctx, time.Hour)
			case j.Offset == 2 && n == 1:
				<-ctx.Done()
			}
			return nil
		}, sdk.WorkOptions{Concurrency: 8})()
		p := w.client.Producer(jobsStream)
		_, err := p.Shards(w.ctx)
		w.ok(err)
		time.Sleep(time.Second)
		w.Kill()
		w.ok(p.AppendAsync(w.ctx, sdk.Record{}, nil))
		time.Sleep(40 * time.Second)
		w.Start()
		w.ok(p.Close(w.ctx))
		time.Sleep(45 * time.Second)
		for offset, want := range []int32{1, 2, 2, 1} {
			if s, err := w.Status(w.ctx, sdk.Position{Offset: uint64(offset)}); s.State != sdk.JobDone || starts[offset].Load() != want {
				t.Errorf("job %d is %s (error %v) after %d starts, want done after %d", offset, s.State, err, starts[offset].Load(), want)
			}
		}
	})
}

func TestGoWorkerIsNotStoppedByAHangingJob(t *testing.T) {
	for name, timeout := range map[string]time.Duration{"with a job timeout": 500 * time.Millisecond, "its leases expire": 0} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 1, func(t *testing.T, w *queueWorld) {
				w.configure(sdk.QueueSettings{JobTimeout: timeout, Lease: 3 * time.Second, MaxAttempts: 3})
				w.add(0, "hang")
				hang := make(chan struct{})
				defer w.startGoWorker(func(ctx context.Context, j *sdk.Job) (err error) {
					if j.Offset == 0 && timeout == 0 {
						time.Sleep(300 * time.Millisecond) // The worker extends at each full second.
						err = j.Extend(ctx, 100*time.Millisecond)
					}
					if j.Offset == 0 {
						<-hang
					}
					return err
				}, sdk.WorkOptions{Concurrency: 2, OnError: func(error) {}})()
				defer close(hang)
				for i := 0; i < 60 && len(w.letters()) == 0; i++ {
					time.Sleep(5 * time.Second)
				}
				w.add(0, "a", "b")
				time.Sleep(20 * time.Second) // The last attempt may still have its slot.
				w.awaitEmpty()
			})
		})
	}
}

func TestGoWorkerReportsTheStackOfAPanic(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{MaxAttempts: 1})
		w.add(0, "a")
		w.ok(w.Work(w.ctx, func(context.Context, *sdk.Job) error { panic(strings.Repeat("é", 600)) }, sdk.WorkOptions{Limit: 1}))
		w.awaitEmpty()
		l := w.letters()[0]
		if first, _, _ := strings.Cut(l.Stack, "\n"); !strings.HasPrefix(l.Reason, "panic: é") || !strings.Contains(first, "go_worker_test.go:") {
			t.Errorf("reason = %q and stack = %q, want the panic and the handler's line", l.Reason, l.Stack)
		}
	})
}

func TestGoWorkerUsesTheBackoffUnlessADelayIsExplicit(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{RetryDelay: time.Hour})
		failed := errors.New("failed")
		for offset, tc := range []struct {
			result  error
			delay   func(int) time.Duration
			state   sdk.JobState
			backoff bool
		}{
			{failed, nil, sdk.JobRetrying, true},
			{failed, func(int) time.Duration { return time.Minute }, sdk.JobRetrying, false},
			{sdk.RetryAfter(failed, time.Minute), nil, sdk.JobRetrying, false},
			{sdk.Postpone(time.Minute), nil, sdk.JobDelayed, false},
		} {
			w.add(0, "job")
			w.ok(w.Work(w.ctx, func(context.Context, *sdk.Job) error { return tc.result }, sdk.WorkOptions{Limit: 1, RetryDelay: tc.delay}))
			s, err := w.Status(w.ctx, sdk.Position{Offset: uint64(offset)})
			if s.State != tc.state || (time.Until(s.DueTime) > 30*time.Minute) != tc.backoff {
				t.Errorf("job %d = %+v, %v, want %s, with the back-off: %t", offset, s, err, tc.state, tc.backoff)
			}
		}
	})
}

func TestGoWorkerDrainsAllButPostponedJobs(t *testing.T) {
	for _, delay := range []time.Duration{0, 500 * time.Millisecond, time.Hour} {
		withQueue(t, 1, func(t *testing.T, w *queueWorld) {
			w.configure(sdk.QueueSettings{Ordered: true})
			w.send(keyed("a postponed"), keyed("a held up"), keyed("b retried"), keyed("c retried and postponed"))
			ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
			defer cancel()
			w.ok(w.Work(ctx, func(_ context.Context, j *sdk.Job) error {
				time.Sleep(200 * time.Millisecond)
				if strings.Contains(string(j.Value), "retried") && j.Attempt == 1 {
					return sdk.RetryAfter(nil, 8*time.Second)
				} else if strings.Contains(string(j.Value), "postponed") {
					return sdk.Postpone(delay)
				}
				return nil
			}, sdk.WorkOptions{Concurrency: 4, Idle: time.Second, Drain: true}))
			if n := w.describe().GetShards()[0].GetBacklog(); n != 3 || ctx.Err() != nil {
				t.Errorf("with a delay of %s the worker left %d jobs (error %v), want it to end with 3", delay, n, ctx.Err())
			}
		})
	}
}

func TestGoWorkerDrainsThroughProbingAndSaysSo(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, slices.Repeat([]string{"job"}, 10)...)
		var warnings atomic.Int32
		repaired := time.Now().Add(20 * time.Second)
		w.ok(w.Work(w.ctx, func(context.Context, *sdk.Job) error {
			if time.Now().Before(repaired) {
				return errors.New("the database is down")
			}
			return nil
		}, sdk.WorkOptions{Idle: 10 * time.Millisecond, Drain: true, OnError: func(error) { warnings.Add(1) }}))
		if d := w.describe(); d.GetShards()[0].GetBacklog()+d.GetDeadLetters() != 0 || warnings.Load() != 1 {
			t.Errorf("queue = %v after %d warnings, want all jobs done and one warning", d, warnings.Load())
		}
	})
}

func TestGoWorkersSendTheirNames(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		names := make(chan string, 100)
		record := connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
			return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
				switch m := r.Any().(type) {
				case *varvev1.ReceiveRequest:
					names <- m.GetWorker()
				case *varvev1.ExtendRequest:
					names <- m.GetWorker()
				}
				return next(ctx, r)
			}
		})
		q := w.SDK(sdk.Options{Connect: []connect.ClientOption{connect.WithInterceptors(record)}}).Queue(jobsStream, "workers")
		var got []string
		for _, name := range []string{"", "", "mailer"} {
			w.add(0, "job")
			w.ok(q.Work(w.ctx, func(ctx context.Context, j *sdk.Job) error { return j.Extend(ctx, 0) }, sdk.WorkOptions{Limit: 1, Name: name}))
		}
		for len(names) > 0 {
			got = append(got, <-names)
		}
		if got = slices.Compact(got); len(got) != 3 || got[2] != "mailer" {
			t.Errorf("names = %q, want two different defaults and mailer", got)
		}
	})
}
