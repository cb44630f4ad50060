package feature_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// repeatThroughOutage checks that a delete and its repetition fail while the bucket is down, and that one is accepted afterwards.
func (w *queueWorld) repeatThroughOutage(remove func() error) {
	w.T.Helper()
	for _, n := range w.Running() {
		n.Faults.Inject(fault.Fault{Op: fault.Put, Times: -1})
		n.Faults.Inject(fault.Fault{Op: fault.Delete, Times: -1})
	}
	for attempt := range 2 {
		if err := remove(); !errors.Is(err, sdk.ErrUnavailable) {
			w.T.Fatalf("attempt %d while the bucket is down = %v, want %v", attempt+1, err, sdk.ErrUnavailable)
		}
	}
	for _, n := range w.Running() {
		n.Faults.Clear()
	}
	w.Within(time.Minute, "a repetition succeeds or finds nothing", func() bool {
		err := remove()
		return err == nil || errors.Is(err, sdk.ErrNotFound)
	})
}

func TestTheDeleteOfDeadLettersWaitsForTheBucket(t *testing.T) {
	for name, remove := range map[string]func(*queueWorld) error{
		"queue delete": func(w *queueWorld) error { return w.Queue.Delete(w.ctx) },
		"group delete": func(w *queueWorld) error { return errorOf(w.client.DeleteGroup(w.ctx, "n/workers", jobsStream)) },
		"discard one":  func(w *queueWorld) error { return errorOf(w.Discard(w.ctx, 0)) },
		"discard all":  func(w *queueWorld) error { return errorOf(w.DiscardAll(w.ctx)) },
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 2, func(t *testing.T, w *queueWorld) {
				w.add(0, "secret")
				w.ok(w.expect("secret#1")[0].Reject(w.ctx, "bad"))
				quiet := w.Create("n/quiet", 1)[0]
				w.Snapshot()
				w.Append(quiet, "unarchived") // A restore may then take the queues from an earlier moment.
				w.Advance(5 * time.Second)
				w.repeatThroughOutage(func() error { return remove(w) })

				w.Kill()
				restored, _ := w.Restored(w.Bucket, restore.Options{})
				described, err := restored.Any().SDK().Queue(jobsStream, "workers").Describe(w.ctx)
				if errors.Is(err, sdk.ErrNotFound) {
					return
				}
				if err != nil || described.GetDeadLetters() != 0 || name == "queue delete" || name == "group delete" {
					t.Errorf("after a restore the queue is %v with the error %v, want the delete to hold", described, err)
				}
			})
		})
	}
}

func TestTheDeleteOfASnapshotWaitsForTheBucket(t *testing.T) {
	withQueue(t, 1, func(_ *testing.T, w *queueWorld) {
		snapshot := w.Snapshot()
		w.repeatThroughOutage(func() error {
			ctx, cancel := context.WithTimeout(w.ctx, 20*time.Second) // The SDK repeats this call by itself.
			defer cancel()
			return w.client.DeleteSnapshot(ctx, snapshot)
		})
	})
}
