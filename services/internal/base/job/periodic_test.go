package job

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errBroken = errors.New("broken")

func TestBackoff(t *testing.T) {
	b := Backoff{First: time.Second, Max: 5 * time.Second}
	for failures, want := range map[int]time.Duration{0: 0, 1: time.Second, 2: 2 * time.Second, 3: 4 * time.Second, 4: 5 * time.Second, 1 << 30: 5 * time.Second} {
		if got := b.Delay(failures); got != want {
			t.Errorf("delay after %d failures = %v, want %v", failures, got, want)
		}
	}
}

func TestPeriodicSchedule(t *testing.T) {
	const s = time.Second
	retry := Backoff{First: 2 * s, Max: 8 * s}
	for name, c := range map[string]struct {
		job     Periodic
		failing int   // The number of passes that fail at first.
		wakes   []int // In seconds since the start, as is want.
		want    []int
	}{
		"by the clock":                      {job: Periodic{Every: 10 * s}, want: []int{0, 10, 20, 30}},
		"after a delay":                     {job: Periodic{Delay: 7 * s, Every: 10 * s}, want: []int{7, 17, 27}},
		"waking postpones nothing":          {job: Periodic{Every: 10 * s}, wakes: []int{3, 14}, want: []int{0, 3, 10, 14, 20, 30}},
		"only when woken":                   {job: Periodic{Delay: UntilWoken}, wakes: []int{3, 14}, want: []int{3, 14}},
		"spacing joins signals":             {job: Periodic{Spacing: 5 * s}, wakes: []int{1, 2, 3, 20}, want: []int{0, 5, 20}},
		"next is asked after every pass":    {job: Periodic{Next: func() time.Duration { return 12 * s }}, wakes: []int{3}, want: []int{0, 3, 15, 27}},
		"a failure without a retry":         {job: Periodic{Every: 10 * s}, failing: 2, want: []int{0, 10, 20, 30}},
		"failures back off":                 {job: Periodic{Retry: retry}, failing: 4, want: []int{0, 2, 6, 14, 22}},
		"waking shortens a back-off":        {job: Periodic{Retry: retry}, failing: 3, wakes: []int{7}, want: []int{0, 2, 6, 8}},
		"a success returns to the interval": {job: Periodic{Every: 20 * s, Retry: retry}, failing: 1, want: []int{0, 2, 22}},
	} {
		for _, way := range []string{"Wake", "Await"} {
			t.Run(name+"/"+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), 35*s)
					defer cancel()
					began, wake := time.Now(), make(chan struct{}, 1)
					for _, at := range c.wakes {
						time.AfterFunc(time.Duration(at)*s, func() { Notify(wake) })
					}
					p := c.job
					if way == "Wake" {
						p.Wake = wake
					} else {
						p.Await = func(ctx context.Context) error {
							select {
							case <-wake:
							case <-ctx.Done():
							}
							return ctx.Err()
						}
					}
					var got []int
					p.Pass = func(context.Context) error {
						got = append(got, int(time.Since(began)/s))
						if len(got) <= c.failing {
							return errBroken
						}
						return nil
					}
					if err := p.Run(ctx); err != nil || !slices.Equal(got, c.want) {
						t.Errorf("passes at %v, error %v; want %v and no error", got, err, c.want)
					}
				})
			})
		}
	}
}

func TestAPassCanEndItsJob(t *testing.T) {
	for _, want := range []error{nil, errBroken} {
		p := Periodic{Every: time.Hour, Pass: func(context.Context) error { return End(want) }}
		if err := p.Run(t.Context()); !errors.Is(err, want) {
			t.Errorf("Run = %v, want %v", err, want)
		}
	}
}

func TestAFailingAwaitDoesNotSpin(t *testing.T) {
	for name, p := range map[string]Periodic{"with a retry": {Retry: Constant(time.Second)}, "without one": {}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			passes := 0
			p.Await = func(context.Context) error { return errBroken }
			p.Pass = func(context.Context) error {
				passes++
				if passes > 11 {
					return End(errBroken)
				}
				return nil
			}
			if err := p.Run(ctx); err != nil {
				t.Errorf("%s: %d passes within 10 s, want one in each second", name, passes)
			}
		})
	}
}

// lineCounter is a log that may be read while a job writes to it.
type lineCounter struct{ atomic.Int64 }

func (c *lineCounter) Write(p []byte) (int, error) {
	c.Add(int64(strings.Count(string(p), "\n")))
	return len(p), nil
}

func TestStatusOfAJobThatFailsAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lineCounter
		registry := NewRegistry(slog.New(slog.NewTextHandler(&log, nil)))
		ctx, cancel := context.WithCancel(WithRegistry(t.Context(), registry))
		defer cancel()
		recovers := time.Now().Add(DefaultPatience + time.Minute)
		p := Periodic{Name: Expiry, Retry: Constant(time.Second), Pass: func(context.Context) error {
			if time.Now().Before(recovers) {
				return errBroken
			}
			return nil
		}}
		go func() { _ = p.Run(ctx) }()
		after := func(d time.Duration) (Status, int) {
			time.Sleep(d)
			synctest.Wait()
			return registry.Statuses()[0], int(log.Load())
		}
		if s, lines := after(3 * time.Second); s.Failures != 4 || s.LastError != "broken" || s.Stalled || lines != 0 {
			t.Errorf("after 3 s: %+v and %d log lines, want 4 failures, not stalled, and no line", s, lines)
		}
		if s, lines := after(DefaultPatience); !s.Stalled || lines != 2 {
			t.Errorf("after the patience: %+v and %d log lines, want a stalled job and 2 lines", s, lines)
		}
		if s, _ := after(time.Hour); s.Stalled || s.Waiting != 0 || !s.LastSuccess.Equal(recovers) {
			t.Errorf("after a success: %+v, want an idle job that succeeded at %v", s, recovers)
		}
	})
}

func TestAHangingPassIsStalledAndItsEndIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := NewRegistry(slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(WithRegistry(t.Context(), registry))
		p := Periodic{Name: Scrub, Every: time.Second, Patience: time.Hour, Pass: hang}
		go func() { _ = p.Run(ctx) }()
		for _, want := range []bool{false, true} {
			time.Sleep(40 * time.Minute)
			if s := registry.Statuses()[0]; s.Stalled != want || s.Running != 1 {
				t.Errorf("status = %+v, want one running pass and stalled = %t", s, want)
			}
		}
		cancel()
		synctest.Wait()
		if s := registry.Statuses()[0]; s.Failures != 0 || s.Stalled {
			t.Errorf("status after the stop = %+v, want no failure", s)
		}
	})
}

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}
