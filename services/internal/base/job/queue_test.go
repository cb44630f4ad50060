package job

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// attempts records when the tasks of a test began, in seconds since its start.
type attempts struct {
	began time.Time
	mu    sync.Mutex
	at    map[string][]int
}

// task returns a task that takes some time and then returns err.
func (a *attempts) task(name string, takes time.Duration, err error) Task {
	return func(ctx context.Context) error {
		a.mu.Lock()
		a.at[name] = append(a.at[name], int(time.Since(a.began)/time.Second))
		a.mu.Unlock()
		Sleep(ctx, takes)
		return err
	}
}

func TestQueueRules(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		steps func(q *Queue, a *attempts)
		want  map[string][]int
	}{
		"an item backs off": {func(q *Queue, a *attempts) {
			q.Add(1, a.task("a", 0, errBroken))
		}, map[string][]int{"a": {0, 2, 6, 14, 22}}},
		"a new task keeps the back-off": {func(q *Queue, a *attempts) {
			q.Add(1, a.task("a", 0, errBroken))
			time.Sleep(3 * s)
			q.Add(1, a.task("b", 0, nil))
		}, map[string][]int{"a": {0, 2}, "b": {6}}},
		"a key has one attempt at a time": {func(q *Queue, a *attempts) {
			q.Add(1, a.task("a", 5*s, nil))
			time.Sleep(s)
			q.Add(1, a.task("b", 0, nil))
			q.Add(1, a.task("c", 0, nil))
		}, map[string][]int{"a": {0}, "c": {5}}},
		"the earlier delay counts": {func(q *Queue, a *attempts) {
			q.AddAfter(1, 9*s, a.task("a", 0, nil))
			q.AddAfter(1, 4*s, a.task("b", 0, nil))
			q.AddAfter(1, 7*s, a.task("c", 0, nil))
		}, map[string][]int{"c": {4}}},
		"a forgotten item is not repeated": {func(q *Queue, a *attempts) {
			q.Add(1, a.task("running", 5*s, errBroken))
			q.Add(2, a.task("waiting", 0, errBroken))
			time.Sleep(s)
			q.Forget(1)
			q.Forget(2)
		}, map[string][]int{"running": {0}, "waiting": {0}}},
		"a key can return after it was forgotten": {func(q *Queue, a *attempts) {
			q.Add(1, a.task("a", 5*s, errBroken))
			time.Sleep(s)
			q.Forget(1)
			q.AddAfter(1, 9*s, a.task("b", 0, nil))
		}, map[string][]int{"a": {0}, "b": {10}}},
		"workers are bounded": {func(q *Queue, a *attempts) {
			for i := range 5 {
				q.Add(i, a.task("a", 3*s, nil))
			}
		}, map[string][]int{"a": {0, 0, 3, 3, 6}}},
		"retries leave half of the workers free": {func(q *Queue, a *attempts) {
			q.Add(1, a.task("slow", 9*s, errBroken))
			q.Add(2, a.task("slow", 9*s, errBroken))
			time.Sleep(12 * s)
			q.Add(3, a.task("healthy", 0, nil))
		}, map[string][]int{"slow": {0, 0, 11, 20}, "healthy": {12}}},
		"an offer waits for the workers": {func(q *Queue, a *attempts) {
			for i := range 6 {
				_ = q.Offer(context.Background(), i, a.task("a", 3*s, nil))
			}
			_ = a.task("offered", 0, nil)(context.Background())
		}, map[string][]int{"a": {0, 0, 3, 3, 6, 6}, "offered": {3}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 25*s)
				defer cancel()
				q := NewQueue(QueueOptions{Workers: 2, Retry: Backoff{First: 2 * s, Max: 8 * s}})
				a := &attempts{began: time.Now(), at: map[string][]int{}}
				go c.steps(q, a)
				_ = q.Run(ctx)
				for task, want := range c.want {
					if !slices.Equal(a.at[task], want) {
						t.Errorf("task %s began at %v, want %v", task, a.at[task], want)
					}
				}
				if len(a.at) != len(c.want) {
					t.Errorf("attempts = %v, want only %v", a.at, c.want)
				}
			})
		})
	}
}

func TestAnOutageBoundsTheMemoryAndTheRateOfOfferedItems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers, seconds = 8, 20
		ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
		defer cancel()
		q := NewQueue(QueueOptions{Workers: workers, Retry: Backoff{First: time.Second, Max: time.Hour}})
		var offered atomic.Int64
		go func() {
			for q.Offer(ctx, offered.Add(1), func(context.Context) error { return errBroken }) == nil {
				continue
			}
		}()
		_ = q.Run(ctx)
		if most := maxFailing + 3*workers; q.Len() > most {
			t.Errorf("the queue has %d items, want at most %d", q.Len(), most)
		}
		if most := int64(maxFailing + (seconds+3)*workers); offered.Load() > most {
			t.Errorf("%d items were offered, want at most %d", offered.Load(), most)
		}
	})
}

func TestAQueueIsStalledOnlyWhileItHasWorkAndNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := NewRegistry(slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(WithRegistry(t.Context(), registry))
		defer cancel()
		q := NewQueue(QueueOptions{Name: Wake, Workers: 2, Timeout: time.Second, Retry: Constant(time.Minute)})
		go func() { _ = q.Run(ctx) }()
		want := func(when string, stalled bool, backlog int) {
			t.Helper()
			synctest.Wait()
			if s := registry.Statuses()[0]; s.Stalled != stalled || s.Backlog != backlog {
				t.Errorf("%s: status = %+v, want stalled = %t and a backlog of %d", when, s, stalled, backlog)
			}
		}
		time.Sleep(time.Hour)
		want("without items", false, 0)
		q.Add("shard 7", hang)
		time.Sleep(DefaultPatience + 30*time.Second)
		want("with an item that times out", true, 1)
		if got := registry.Statuses()[0].LastError; got != "shard 7: context deadline exceeded" {
			t.Errorf("last error = %q, want one that names the item", got)
		}
		q.Add("healthy", func(context.Context) error { return nil })
		want("after a success", false, 1)
		time.Sleep(2 * DefaultPatience)
		q.Forget("shard 7")
		time.Sleep(time.Second)
		want("after the item was forgotten", false, 0)
	})
}
