package job_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
)

// runAndWait runs a job for some simulated time, and returns its status then.
func runAndWait(t *testing.T, d time.Duration, run func(context.Context) error) (status job.Status) {
	synctest.Test(t, func(t *testing.T) {
		registry := job.NewRegistry(slog.New(slog.DiscardHandler))
		ctx, stop := context.WithCancel(job.WithRegistry(t.Context(), registry))
		defer stop()
		go func() { _ = run(ctx) }() // It returns nil when ctx ends.
		for end := time.Now().Add(d); time.Now().Before(end); {
			time.Sleep(time.Minute)
			status = registry.Statuses()[0]
		}
	})
	return status
}

func TestWhichFailuresStallAJob(t *testing.T) {
	failing := func(err error) job.Task { return func(context.Context) error { return err } }
	broken := errors.New("broken")
	for name, c := range map[string]struct {
		run     func(context.Context) error
		stalled bool
	}{
		"one that is not repeated": {job.Periodic{Name: "j", Pass: failing(broken)}.Run, false},
		"one that is repeated":     {job.Periodic{Name: "j", Pass: failing(broken), Retry: job.Constant(10 * time.Minute)}.Run, true},
		"a limit of a namespace":   {job.Periodic{Name: "j", Pass: failing(job.ErrDeferred), Retry: job.Constant(time.Second)}.Run, false},
		"items that their owner adds again": {func(ctx context.Context) error {
			q := job.NewQueue(job.QueueOptions{Name: "j"})
			add := func(ctx context.Context) error {
				for job.Sleep(ctx, 150*time.Second) {
					q.Add("key", failing(broken))
				}
				return nil
			}
			return job.RunAll(ctx, q.Run, add)
		}, true},
	} {
		if got := runAndWait(t, 2*job.DefaultPatience, c.run); got.Stalled != c.stalled || got.Failing() != c.stalled {
			t.Errorf("%s: status = %+v, want stalled and failing = %t", name, got, c.stalled)
		}
	}
}
