package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

func TestAResetThatRepeatsJobsAsksBeforeItSkipsEarlierOnes(t *testing.T) {
	earlier := map[string]struct {
		delay time.Duration
		state string
	}{"running": {0, "RUNNING"}, "delayed": {time.Hour, "DELAYED"}}
	for name, job := range earlier {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
				w.configure(sdk.QueueSettings{})
				w.put(0, jobRecord("", "earlier", job.delay))
				if job.delay == 0 {
					w.expect("earlier#1")
				}
				w.add(0, "later")
				w.ok(w.expect("later#1")[0].Ack(w.ctx))

				w.is(w.resetTo(w.ctx, 1), sdk.ErrUnconfirmed)
				w.wantStates(job.state + " DONE")
				w.ok(w.resetTo(sdk.Confirmed(w.ctx), 1))
				w.wantStates("DONE WAITING")
			})
		})
	}
}
