package feature_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/base/job"
)

func TestARedriveFinishesWhenItsLettersGetAnotherLeader(t *testing.T) {
	for name, redrive := range map[string]func(*queueWorld) (int, error){
		"all":   func(w *queueWorld) (int, error) { return w.RedriveAll(w.ctx) },
		"by id": func(w *queueWorld) (int, error) { return w.Redrive(w.ctx, 0, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 1, func(t *testing.T, w *queueWorld) {
				w.rejectInTurn(3)
				_, err := w.Redrive(w.ctx, 2) // The check before the next redrive then has nothing to upload.
				w.Must(err)
				w.Settle()
				letters := w.internalStreams()[0].Shard(0)
				resume := w.PauseJob(job.Archive) // The redrive waits for the upload of its copies.
				done := make(chan struct{})
				go func() {
					defer close(done)
					if n, err := redrive(w); err != nil || n != 2 {
						t.Errorf("the redrive returned %d letters and the error %v, want 2 letters", n, err)
					}
				}()
				w.Eventually("the copies are appended", func() bool { return w.describe().GetRedriven().GetTail() == 3 })
				w.Lead(w.Leader(letters).Others()[0], letters)
				resume()
				<-done
				if left := w.letters(); len(left) != 0 {
					t.Errorf("%d letters are still listed, want none", len(left))
				}
				if jobs, err := w.Receive(w.ctx, 10, time.Second); err != nil || len(jobs) != 3 {
					t.Errorf("received %d jobs (error %v), want 3", len(jobs), err)
				}
			})
		})
	}
}
