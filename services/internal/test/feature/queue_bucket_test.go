package feature_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// whileUploadsFail runs f while no broker can write to the bucket.
func (w *queueWorld) whileUploadsFail(f func()) {
	for _, n := range w.Nodes {
		defer n.Faults.Inject(fault.Fault{Times: -1, Before: bucket.ErrDenied, Match: func(c fault.Call) bool { return c.Op == fault.Put }})()
	}
	f()
}

func (w *queueWorld) uploads() (n int64) {
	for _, node := range w.Nodes {
		n += node.Faults.Count(fault.Put)
	}
	return n
}

// rejectInTurn appends and receives n records, and rejects one after the other.
func (w *queueWorld) rejectInTurn(n int) {
	w.T.Helper()
	w.add(0, slices.Repeat([]string{"a"}, n)...)
	jobs, err := w.Receive(w.ctx, n, time.Second)
	if w.ok(err); len(jobs) != n {
		w.T.Fatalf("received %d records, want %d", len(jobs), n)
	}
	for i, j := range jobs {
		if err := j.Reject(w.ctx, ""); err != nil {
			w.T.Fatalf("reject %d: %v", i, err)
		}
	}
}

// Rows: Q4
func TestRejectsDoNotUseUpLeasesWhileUploadsFail(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.whileUploadsFail(func() { w.rejectInTurn(10) })
		w.awaitEmpty()
		if n := len(w.letters()); n != 10 {
			t.Errorf("the queue has %d letters, want 10", n)
		}
	})
}

// Rows: Q4
func TestASeriesOfRejectsSharesUploads(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		const n = 100
		before := w.uploads()
		w.rejectInTurn(n)
		w.awaitEmpty()
		if uploads, letters := w.uploads()-before, len(w.letters()); uploads >= n || letters != n {
			t.Errorf("%d uploads stored %d letters, want %d letters in fewer uploads", uploads, letters, n)
		}
	})
}

// Rows: Q5
func TestRepeatedRedrivesDoNotMultiplyARecordWhileUploadsFail(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.rejectInTurn(1)
		w.whileUploadsFail(func() {
			for range 3 {
				ctx, cancel := context.WithTimeout(w.ctx, 40*time.Second)
				if _, err := w.RedriveAll(ctx); err == nil {
					t.Error("a redrive succeeded, want an error")
				}
				cancel()
			}
			if jobs, err := w.Receive(w.ctx, 10, 0); err != nil || len(jobs) > 1 {
				t.Errorf("received %d copies (error %v), want at most one", len(jobs), err)
			}
		})
		w.Settle()
		if n, err := w.RedriveAll(w.ctx); err != nil || n != 1 {
			t.Errorf("afterwards a redrive returned %d letters (error %v), want one", n, err)
		}
	})
}
