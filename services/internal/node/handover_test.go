package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/base/run"
)

func TestStuckHandOverLeavesTimeToCloseTheLog(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, handOverWait, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			n := &server{cfg: &run.Config{ShutdownTimeout: timeout}}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			n.handOver(ctx, func(ctx context.Context) { <-ctx.Done() })
			time.Sleep(timeout / 2) // the clients' share
			if synctest.Wait(); ctx.Err() != nil {
				t.Errorf("no time is left of a timeout of %v", timeout)
			}
		})
	}
}
