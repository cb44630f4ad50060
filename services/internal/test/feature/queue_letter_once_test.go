package feature_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
)

// wantOnlyLetters waits until the shard has finished its jobs, and then counts the dead letters.
func (w *queueWorld) wantOnlyLetters(want uint64) {
	w.T.Helper()
	w.Eventually("the shard has finished its jobs", func() bool { return w.describe().GetShards()[0].GetBacklog() == 0 })
	w.Advance(10 * time.Second)
	if got := w.describe().GetDeadLetters(); got != want {
		w.T.Errorf("the queue has %d dead letters, want %d", got, want)
	}
}

// The old leader waits for a measurement of the namespace while it is replaced and the quota is removed.
// It measures at least every two seconds, so one of the phases meets that wait.
func TestADeposedLeaderStoresNoDeadLetter(t *testing.T) {
	const window = 500 * time.Millisecond
	for phase := window / 2; phase < 2*time.Second; phase += window {
		t.Run(phase.String(), func(t *testing.T) {
			withQueue(t, 2, func(_ *testing.T, w *queueWorld) {
				old, next, slow := w.Nodes[0], w.Nodes[1], w.Nodes[2]
				w.add(1, "first")
				w.ok(w.expect("first#1")[0].Reject(w.ctx, ""))
				w.Lead(next, w.internalStreams()[0].Shard(0))
				w.add(0, strings.Repeat("x", 600<<10))
				w.Lead(old, w.shard(0))
				w.Lead(slow, w.shard(1))
				w.limit(&sdk.Quota{StoredBytes: new(uint64(1 << 20))})
				jobs, err := w.Receive(w.ctx, 1, time.Second)
				w.ok(err)
				w.ok(jobs[0].Reject(w.ctx, ""))
				time.Sleep(phase)

				resume := slow.Pause()
				time.Sleep(window)
				_, err = next.SDK().SetQuota(w.ctx, "n", &sdk.Quota{StoredBytes: new(uint64)})
				w.ok(err)
				w.Lead(next, w.shard(0))
				time.Sleep(100 * time.Millisecond)
				resume()
				w.wantOnlyLetters(2)
			})
		})
	}
}

// Each of these ends the lane between the append of a letter and the entry that finishes its job.
func TestAnInterruptedDeadLetterIsNotStoredAgain(t *testing.T) {
	for name, interrupt := range map[string]func(*queueWorld){
		"a new leader":      (*queueWorld).moveLeader,
		"a change of order": func(w *queueWorld) { w.configureConfirmed(sdk.QueueSettings{Ordered: true}) },
		"a long outage":     func(*queueWorld) { time.Sleep(11 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 2, func(_ *testing.T, w *queueWorld) {
				w.whileUploadsFail(func() {
					w.add(1, "a", "b") // The letter of b must not be taken for that of offset 1 in shard 0.
					w.ok(w.expect("a#1 b#1")[1].Reject(w.ctx, ""))
					w.rejectInTurn(3) // Only the first has a letter so far.
					interrupt(w)
				})
				w.wantOnlyLetters(4)
			})
		})
	}
}
