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
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/varve-io/varve/sdk"
	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func succeed(context.Context, *sdk.Job) error { return nil }

func TestAPanicIsAFailedAttempt(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{MaxAttempts: 2})
		w.add(0, "a", "poison", "b")
		w.ok(w.Work(w.ctx, func(_ context.Context, j *sdk.Job) error {
			if string(j.Value) == "poison" {
				panic("bad job")
			}
			return nil
		}, sdk.WorkOptions{Limit: 4}))
		w.awaitEmpty()
		if l := w.letters(); len(l) != 1 || l[0].Attempts != 2 || l[0].Reason != "panic: bad job" {
			t.Errorf("dead letters = %+v, want the job that panicked twice", l)
		}
	})
}

// muteAfter makes a client send nothing more, as if its process had crashed.
func muteAfter(crashed *atomic.Bool) connect.UnaryInterceptorFunc {
	return func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, r connect.AnyRequest) (connect.AnyResponse, error) {
			if crashed.Load() {
				return nil, connect.NewError(connect.CodeInvalidArgument, errors.New("the worker has crashed"))
			}
			return next(ctx, r)
		}
	}
}

func TestOnlyTheJobThatCrashesItsWorkersDies(t *testing.T) {
	for name, downtime := range map[string]time.Duration{"quick restarts": 3 * time.Second, "the lane ends between them": 20 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 2, func(t *testing.T, w *queueWorld) {
				w.configure(sdk.QueueSettings{Lease: 2 * time.Second, MaxAttempts: 4})
				w.add(0, "a", "b", "poison", "c")
				w.add(1, "d", "e")
				for i := range 5 {
					var crashed atomic.Bool
					client := w.SDK(sdk.Options{Connect: []connect.ClientOption{connect.WithInterceptors(muteAfter(&crashed))}})
					err := client.Queue(jobsStream, "workers").Work(w.ctx, func(_ context.Context, j *sdk.Job) error {
						time.Sleep(100 * time.Millisecond)
						if string(j.Value) == "poison" {
							crashed.Store(true)
						}
						time.Sleep(time.Second)
						return nil
					}, sdk.WorkOptions{Concurrency: 8, Idle: time.Second})
					if crashed.Load() != (i < 4) {
						t.Fatalf("worker %d ended with %v, want four crashes", i, err)
					}
					time.Sleep(downtime)
				}
				w.expect("")
				if l := w.letters(); len(l) != 1 || string(l[0].Value) != "poison" {
					t.Errorf("%d dead letters, want only the poison", len(l))
				}
			})
		})
	}
}

func TestAJobThatRunsAloneDoesNotWaitForEver(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{MaxAttempts: 2})
		w.add(0, "child")
		w.ok(w.expect("child#1")[0].Extend(w.ctx, time.Second))
		w.add(0, "parent")
		alone := make(chan bool, 1)
		w.ok(w.Work(w.ctx, func(_ context.Context, j *sdk.Job) error {
			if string(j.Value) == "child" {
				alone <- j.Alone
			} else if !<-alone {
				t.Error("the last attempt after an expired lease is not marked to run alone")
			}
			return nil
		}, sdk.WorkOptions{Concurrency: 2, Limit: 2}))
	})
}

func TestJobsBehindASlowOneGoToAnotherWorker(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "quick", "slow", "a", "b")
		var handled []string
		working, resume := make(chan error), make(chan struct{})
		go func() {
			working <- w.Work(w.ctx, func(_ context.Context, j *sdk.Job) error {
				handled = append(handled, string(j.Value))
				if string(j.Value) == "slow" {
					<-resume
				}
				return nil
			}, sdk.WorkOptions{Limit: 4})
		}()
		w.Advance(5 * time.Second)
		w.ok(w.Ack(w.ctx, w.expect("a#1 b#1")...))
		w.add(0, "c", "d", "e")
		close(resume)
		w.ok(<-working)
		if got, want := strings.Join(handled, " "), "quick slow c d"; got != want {
			t.Errorf("the first worker handled %q, want %q", got, want)
		}
	})
}

func TestPrefetchLimitsTheLeasesOfAWorker(t *testing.T) {
	for prefetch, want := range map[int]uint64{-1: 1, 3: 4, 0: 9} {
		withQueue(t, 1, func(t *testing.T, w *queueWorld) {
			w.add(0, slices.Repeat([]string{"job"}, 10)...)
			w.ok(w.Work(w.ctx, func(ctx context.Context, j *sdk.Job) error {
				if j.Offset == 1 {
					time.Sleep(500 * time.Millisecond)
					if d, err := w.Describe(ctx); err != nil || d.GetShards()[0].GetLeased() != want {
						t.Errorf("with a prefetch of %d the queue is %v, %v, want %d leases", prefetch, d, err, want)
					}
				}
				return nil
			}, sdk.WorkOptions{Limit: 10, Prefetch: prefetch}))
		})
	}
}

func TestDrainWaitsForRetriesAndForTheJobsOfADeadWorker(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		drain := func(want uint64) {
			t.Helper()
			w.ok(w.Work(w.ctx, succeed, sdk.WorkOptions{Idle: time.Second, Drain: true}))
			if got := w.describe().GetShards()[0].GetBacklog(); got != want {
				t.Errorf("the worker left %d jobs, want %d", got, want)
			}
		}
		w.configure(sdk.QueueSettings{Lease: 5 * time.Second})
		w.add(0, "delayed")
		w.ok(w.expect("delayed#1")[0].Nack(w.ctx, 20*time.Second, ""))
		drain(0)
		w.add(0, "abandoned")
		w.expect("abandoned#1")
		drain(0)
		w.add(0, "running")
		w.ok(w.expect("running#1")[0].Extend(w.ctx, time.Hour))
		drain(1)
	})
}

func TestAHandlerIsToldOfALeaseThatCannotBeExtended(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{Lease: 3 * time.Second})
		w.add(0, "a")
		ctx, stop := context.WithCancel(w.ctx)
		defer stop()
		w.ok(w.Work(ctx, func(ctx context.Context, _ *sdk.Job) error {
			stop()
			w.Kill()
			time.Sleep(6 * time.Second)
			if err := context.Cause(ctx); !errors.Is(err, sdk.ErrStaleReceipt) {
				t.Errorf("the handler's context ended with %v, want a lost lease", err)
			}
			return nil
		}, sdk.WorkOptions{FinishOnStop: true}))
	})
}

func TestALeaseKeepsAStreamFromExpiring(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		w.Append(w.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/brief", Ttl: durationpb.New(4 * time.Second)})[0], "a")
		w.Queue = w.client.Queue("n/brief", "workers")
		job := w.expect("a#1")[0]
		time.Sleep(20 * time.Second)
		w.ok(job.Ack(w.ctx))
		w.Advance(8 * time.Second)
		_, err := w.Describe(w.ctx)
		w.is(err, sdk.ErrStreamDeleted)
	})
}
