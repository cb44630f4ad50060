package feature_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
)

func (w *pushWorld) callCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.calls)
}

// addNumbered appends jobs with different values to each of the first shards.
func (w *pushWorld) addNumbered(shards uint32, each int) {
	for shard := range shards {
		values := make([]string, each)
		for i := range values {
			values[i] = fmt.Sprint(shard, "-", i)
		}
		w.add(shard, values...)
	}
}

// awaitCount waits in simulated time until a count is reached.
func (w *pushWorld) awaitCount(count *atomic.Int32, want int, limit time.Duration) {
	w.T.Helper()
	w.Within(limit, fmt.Sprint(want, " jobs are done"), func() bool { return int(count.Load()) >= want })
}

func (w *pushWorld) wantNoLetters() {
	w.T.Helper()
	if letters := w.letters(); len(letters) > 0 {
		w.T.Errorf("there are %d dead letters, want none; the first says %q", len(letters), letters[0].Reason)
	}
}

func TestPushFindsTheCapacityOfItsReceiver(t *testing.T) {
	const capacity, shards, each, work = 10, 4, 500, 300 * time.Millisecond
	const measured = shards * each * 3 / 4 // The end depends on which shard happens to finish last.
	for _, c := range []struct {
		name, retryAfter string
		status           int
		attempts         uint32
	}{
		{"429", "", http.StatusTooManyRequests, 1},
		{"429 with Retry-After", "1", http.StatusTooManyRequests, 1},
		{"503", "", http.StatusServiceUnavailable, 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			withPush(t, shards, func(t *testing.T, w *pushWorld) {
				var done atomic.Int32
				var finished atomic.Int64 // When the measured jobs were done, in simulated nanoseconds since 1970.
				instances := make(chan struct{}, capacity)
				w.answer(func(out http.ResponseWriter, _ pushCall) {
					time.Sleep(10 * time.Millisecond) // The network.
					select {
					case instances <- struct{}{}:
						time.Sleep(work)
						<-instances
						if done.Add(1) == measured {
							finished.Store(time.Now().UnixNano())
						}
					default:
						out.Header().Set("Retry-After", c.retryAfter)
						out.WriteHeader(c.status)
					}
				})
				w.addNumbered(shards, each)
				w.push(&varvev1.QueueSettings{MaxAttempts: c.attempts, RetryDelay: durationpb.New(200 * time.Millisecond)})
				began := time.Now() // The time is simulated.
				w.awaitCount(&done, shards*each, 5*time.Minute)
				used := float64(measured*work/capacity) / float64(finished.Load()-began.UnixNano())
				refused := 1 - float64(shards*each)/float64(w.callCount())
				t.Logf("%.2f of the capacity was used, and %.2f of the calls were refused", used, refused)
				if used < 0.8 || refused >= 0.2 {
					t.Error("want at least 0.8 of the capacity, and under 0.2 of the calls refused")
				}
				w.wantNoLetters()
			})
		})
	}
}

func TestPushBuriesAJobThatAloneIsAlwaysRefused(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.answer(func(out http.ResponseWriter, c pushCall) {
			if c.body == "bad" {
				out.WriteHeader(http.StatusTooManyRequests)
			}
		})
		w.add(0, "bad")
		w.addNumbered(1, 50)
		w.push(&varvev1.QueueSettings{RetryDelay: durationpb.New(200 * time.Millisecond)})
		// The free refusals and the ten attempts, with their jitter, take up to two and a half minutes.
		w.Within(5*time.Minute, "the job becomes a dead letter", func() bool {
			time.Sleep(time.Second)
			return len(w.letters()) > 0
		})
		if letters := w.letters(); len(letters) != 1 || string(letters[0].Value) != "bad" || letters[0].Reason != "HTTP 429" {
			t.Errorf("the dead letters are %+v, want only the refused job", letters)
		}
	})
}

func TestPushOnlyProbesAReceiverThatIsDown(t *testing.T) {
	const jobs = 300
	for answer, mostCalls := range map[string]int{"429": 120, "429 1": 120, "503 1": 120, "503": jobs, "500": jobs} {
		t.Run(answer, func(t *testing.T) {
			withPush(t, 1, func(t *testing.T, w *pushWorld) {
				w.answer(func(out http.ResponseWriter, _ pushCall) {
					var status int
					var retryAfter string
					_, _ = fmt.Sscan(answer, &status, &retryAfter) // The second is optional.
					out.Header().Set("Retry-After", retryAfter)
					out.WriteHeader(status)
				})
				w.addNumbered(1, jobs)
				w.push(nil)
				time.Sleep(2 * time.Minute)
				if calls := w.callCount(); calls > mostCalls {
					t.Errorf("the receiver got %d calls in two minutes, want at most %d", calls, mostCalls)
				}
				var done atomic.Int32
				w.answer(func(http.ResponseWriter, pushCall) {
					time.Sleep(time.Second)
					done.Add(1)
				})
				w.awaitCount(&done, jobs, 35*time.Second) // That needs the full concurrency.
				w.wantNoLetters()
			})
		})
	}
}

func TestPushRecoversFromRefusalsWhileOneCallHangs(t *testing.T) {
	withPush(t, 1, func(_ *testing.T, w *pushWorld) {
		var done atomic.Int32
		recovered := time.Now().Add(3 * time.Second)
		w.answer(func(out http.ResponseWriter, c pushCall) {
			switch {
			case c.body == "hang":
				<-c.Context().Done()
			case time.Now().Before(recovered):
				out.WriteHeader(http.StatusTooManyRequests)
			default:
				done.Add(1)
			}
		})
		w.add(0, "hang")
		w.addNumbered(1, 50)
		w.push(nil)
		w.awaitCount(&done, 50, 15*time.Second)
	})
}

func TestPushRetriesWhenAnOutageEnds(t *testing.T) {
	for _, c := range []struct {
		name     string
		jobs     int
		status   int
		settings *varvev1.QueueSettings
	}{
		{"one job behind a proxy", 1, http.StatusBadGateway, nil},
		{"three jobs that fail", 3, http.StatusInternalServerError, nil},
		{"a long back-off", 20, http.StatusInternalServerError, &varvev1.QueueSettings{RetryDelay: durationpb.New(time.Hour)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withPush(t, 1, func(_ *testing.T, w *pushWorld) {
				w.answer(func(out http.ResponseWriter, _ pushCall) { out.WriteHeader(c.status) })
				w.addNumbered(1, c.jobs)
				w.push(c.settings)
				time.Sleep(95 * time.Second)
				var done atomic.Int32
				w.answer(func(http.ResponseWriter, pushCall) { done.Add(1) })
				w.awaitCount(&done, c.jobs, 30*time.Second)
			})
		})
	}
}

func TestPushCallsABadJobOnlyOnceForEachAttempt(t *testing.T) {
	withPush(t, 1, func(_ *testing.T, w *pushWorld) {
		w.answer(func(out http.ResponseWriter, _ pushCall) { out.WriteHeader(http.StatusInternalServerError) })
		w.add(0, "bad")
		w.push(nil)
		w.Within(90*time.Minute, "the job becomes a dead letter", func() bool {
			time.Sleep(10 * time.Second)
			return len(w.letters()) > 0
		})
		w.wantCalls("bad", 10)
	})
}

func TestPushHoldsTheKeyOfACallOfUnknownOutcome(t *testing.T) {
	const timeout = 2 * time.Minute // It is longer than the lease.
	hang := func(_ http.ResponseWriter, c pushCall) { <-c.Context().Done() }
	for name, c := range map[string]struct {
		answer  func(http.ResponseWriter, pushCall)
		fault   func(*pushWorld)
		attempt string
	}{
		"stop":  {hang, func(w *pushWorld) { w.ok(w.Leader(w.shard(0)).Stop()) }, "1"},
		"crash": {hang, func(w *pushWorld) { w.Leader(w.shard(0)).Kill() }, "1"},
		"504":   {func(out http.ResponseWriter, _ pushCall) { out.WriteHeader(http.StatusGatewayTimeout) }, nil, "2"},
		"reset": {func(http.ResponseWriter, pushCall) { panic(http.ErrAbortHandler) }, nil, "2"},
		"reset of a busy connection": {func(_ http.ResponseWriter, c pushCall) {
			if c.body == "paid" {
				panic(http.ErrAbortHandler)
			}
		}, nil, "2"},
		"cut answer": {func(out http.ResponseWriter, _ pushCall) {
			_ = http.NewResponseController(out).Flush()
			panic(http.ErrAbortHandler)
		}, nil, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			withPush(t, 1, func(t *testing.T, w *pushWorld) {
				w.answer(c.answer)
				r := pushRequest()
				r.Push.Timeout = durationpb.New(timeout)
				r.Settings = &varvev1.QueueSettings{Ordered: new(true)}
				_, err := w.pushes().ConfigurePush(w.ctx, r)
				w.ok(err)
				if strings.Contains(name, "busy") {
					w.put(0, jobRecord("k", "ordered", 0))
				}
				w.put(0, jobRecord("k", "paid", 0), jobRecord("k", "shipped", 0))
				first := w.called("paid", 1)
				w.answer(nil)
				if c.fault != nil {
					c.fault(w)
				}
				w.Within(2*timeout, "the key goes on", func() bool { return len(w.callsOf("shipped")) > 0 })
				second := w.called("paid", 2)
				if waited := second.at.Sub(first.at); waited < timeout-time.Second || second.attempt() != c.attempt {
					t.Errorf("the job came again after %s as attempt %s, want %s and attempt %s", waited, second.attempt(), timeout, c.attempt)
				}
			})
		})
	}
}

func TestPushReadsAStreamedAnswerToItsEnd(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		var whole atomic.Int32
		w.answer(func(out http.ResponseWriter, c pushCall) {
			for range 20 {
				_, _ = io.WriteString(out, strings.Repeat("x", 8<<10))
				_ = http.NewResponseController(out).Flush()
				time.Sleep(time.Second)
			}
			if c.Context().Err() == nil {
				whole.Add(1)
			}
		})
		w.push(&varvev1.QueueSettings{Ordered: new(true)})
		w.put(0, jobRecord("k", "first", 0), jobRecord("k", "second", 0))
		w.awaitCount(&whole, 2, time.Minute)
		if gap := w.called("second", 1).at.Sub(w.called("first", 1).at); gap < 20*time.Second {
			t.Errorf("the second job began %s after the first, whose answer took 20s", gap)
		}
		w.awaitEmpty()
		w.wantCalls("first", 1)
	})
}

func TestPushRepeatsARequestThatMetAClosedConnection(t *testing.T) {
	withPush(t, 1, func(t *testing.T, w *pushWorld) {
		w.push(&varvev1.QueueSettings{MaxAttempts: 1})
		w.add(0, "first")
		w.called("first", 1)
		w.awaitEmpty()
		w.answer(func(_ http.ResponseWriter, c pushCall) {
			if len(w.callsOf(c.body)) == 1 {
				panic(http.ErrAbortHandler)
			}
		})
		time.Sleep(time.Second)
		w.add(0, "second")
		if again := w.called("second", 2); again.attempt() != "1" {
			t.Errorf("the request was repeated as attempt %s, want 1", again.attempt())
		}
		w.awaitEmpty()
		w.wantNoLetters()

		w.answer(nil)
		w.add(0, "third")
		w.awaitEmpty()
		w.answer(func(http.ResponseWriter, pushCall) { panic(http.ErrAbortHandler) })
		time.Sleep(time.Second)
		w.add(0, "crashing")
		w.Within(2*time.Minute, "a job that always breaks its connection becomes a dead letter", func() bool {
			time.Sleep(time.Second)
			return len(w.letters()) == 1
		})
		w.wantCalls("crashing", 2)
	})
}

func TestPushNoticesAnOutageOfFewJobs(t *testing.T) {
	quick := &varvev1.QueueSettings{RetryDelay: durationpb.New(2 * time.Second), MaxRetryDelay: durationpb.New(4 * time.Second)}
	t.Run("errors in shards of different brokers", func(t *testing.T) {
		withPush(t, 3, func(t *testing.T, w *pushWorld) {
			w.answer(func(out http.ResponseWriter, _ pushCall) { out.WriteHeader(http.StatusInternalServerError) })
			w.push(quick)
			w.addNumbered(3, 2)
			w.Advance(2 * time.Minute)
			w.wantNoLetters()
			var done atomic.Int32
			w.answer(func(http.ResponseWriter, pushCall) { done.Add(1) })
			w.awaitCount(&done, 6, 15*time.Second)
		})
	})
	t.Run("no connection for one job", func(t *testing.T) {
		withPush(t, 1, func(t *testing.T, w *pushWorld) {
			w.stopReceiver()
			w.push(quick)
			w.add(0, "only")
			w.Advance(2 * time.Minute)
			w.wantNoLetters()
			w.Advance(20 * time.Minute)
			if letters := w.letters(); len(letters) != 1 {
				t.Errorf("there are %d dead letters after the grace period, want 1", len(letters))
			}
		})
	})
}
