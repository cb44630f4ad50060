package feature_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// whileLettersCannotBeArchived runs f while the uploads of internal streams fail.
func (w *queueWorld) whileLettersCannotBeArchived(f func()) {
	for _, n := range w.Nodes {
		defer n.Faults.Inject(fault.Fault{Times: -1, Before: bucket.ErrDenied, Match: func(c fault.Call) bool {
			return c.Op == fault.Put && strings.Contains(c.Key, "internal/")
		}})()
	}
	f()
}

// A restore has what each shard has archived. It must not find a record done in one shard and
// missing from the next.
//
// Rows: Q4
func TestARecordIsFinishedOnlyWhenItsLetterIsInTheBucket(t *testing.T) {
	// Without shared objects, the uploads of one stream can fail while those of another succeed.
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a")
		w.whileLettersCannotBeArchived(func() {
			w.ok(w.expect("a#1")[0].Reject(w.ctx, ""))
			time.Sleep(2 * time.Minute)
			if s := w.describe().GetShards()[0]; s.GetDying() != 1 || s.GetPosition() != 0 {
				t.Errorf("the shard is %v, want one record that waits for its letter", s)
			}
		})
		w.awaitEmpty()
		if s, letters := w.describe().GetShards()[0], w.letters(); s.GetBacklog() != 0 || len(letters) != 1 {
			t.Fatalf("the shard is %v and has %d letters, want no backlog and one letter", s, len(letters))
		}
		w.whileLettersCannotBeArchived(func() {
			ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
			defer cancel()
			if _, err := w.Redrive(ctx, 0); err == nil || len(w.letters()) != 1 {
				t.Errorf("a redrive returned %v and left %d letters, want an error and the letter", err, len(w.letters()))
			}
		})
	}, "--shared-below=0")
}
