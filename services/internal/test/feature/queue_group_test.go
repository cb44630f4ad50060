package feature_test

import (
	"errors"
	"testing"
)

// Rows: Q5
func TestDeletingTheGroupOfAQueueDeletesItsDeadLetters(t *testing.T) {
	withQueue(t, 2, func(t *testing.T, w *queueWorld) {
		w.add(1, "a", "b")
		jobs := w.expect("a#1 b#1")
		w.ok(errors.Join(jobs[0].Reject(w.ctx, ""), jobs[1].Reject(w.ctx, "")))
		_, err := w.Redrive(w.ctx, 0)
		w.ok(err)
		_, err = w.client.DeleteGroup(w.ctx, "n/workers", jobsStream)
		w.ok(err)
		if rows := w.internalStreams(); len(rows) != 0 {
			t.Errorf("the delete left %v", rows)
		}
		if w.expect("a#1 b#1"); len(w.letters()) != 0 {
			t.Error("a new queue of the same name has old dead letters")
		}
	})
}
