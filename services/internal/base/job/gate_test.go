package job

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
)

func TestPauseHoldsBackOneJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		ctx := WithGate(t.Context(), &g)
		wantRunning := func(want ...Name) {
			t.Helper()
			synctest.Wait()
			if got := g.Running(); !slices.Equal(got, want) {
				t.Fatalf("running jobs = %v, want %v", got, want)
			}
		}
		g.Pause(Archive)
		go Begin(ctx, Archive)
		end := Begin(ctx, Expiry)
		wantRunning(Expiry)
		end()
		wantRunning()
		g.Resume(Archive)
		wantRunning(Archive)

		// A paused job must not keep a server from stopping.
		g.Pause(Expiry)
		stopped, stop := context.WithCancel(ctx)
		stop()
		Begin(stopped, Expiry)
		wantRunning(Archive)
	})
}
