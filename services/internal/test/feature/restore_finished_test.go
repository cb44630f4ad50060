package feature_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
)

// crashAndRestore archives the jobs but not their output, continues with a restored cluster, and returns the notices.
func (w *queueWorld) crashAndRestore() string {
	w.T.Helper()
	w.Must(w.Leader(w.shard(0)).Broker.Archive(w.ctx, w.shard(0)))
	w.Kill()
	next, result := w.Restored(w.Bucket, restore.Options{})
	defer result.Close()
	w.Cluster = next
	w.client = w.SDK(sdk.Options{})
	w.Queue = w.client.Queue(jobsStream, "workers")
	return strings.Join(result.Notices, "\n")
}

func (w *queueWorld) cancelRange(first, next uint64) {
	w.T.Helper()
	for offset := first; offset < next; offset++ {
		w.wantCancel(offset, "CANCELLED")
	}
}

// A shard lists more than 1,000 cancellations only while their jobs are not due.
func TestARestoreKeepsCancellationsThatHaveComeDueSince(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.put(0, jobRecord("", "cancelled", 13*time.Minute), jobRecord("", "due", 13*time.Minute))
		w.put(0, slices.Repeat([]sdk.Record{jobRecord("", "far", 24*time.Hour)}, 1000)...)
		w.expect("")
		w.cancelRange(0, 1)
		w.cancelRange(2, 1002)
		w.Advance(14 * time.Minute)
		w.finish("due#1")
		if notices := w.crashAndRestore(); strings.Contains(notices, "cancelled") {
			t.Errorf("the notices are %q, want none about cancellations", notices)
		}
		w.finish("due#1")
	})
}

func TestARestoreNamesAQueueThatHasForgottenCancellations(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.configure(sdk.QueueSettings{})
		w.put(0, slices.Repeat([]sdk.Record{jobRecord("", "cancelled", 0)}, 1001)...)
		w.cancelRange(0, 1001)
		if notices := w.crashAndRestore(); !strings.Contains(notices, "queue workers may run cancelled jobs") {
			t.Errorf("the notices are %q, want the queue named", notices)
		}
	})
}

func TestARestoreDoesNotRunJobsThatAResetHasSkipped(t *testing.T) {
	for name, wait := range map[string]time.Duration{"of a new queue": 0, "of an older queue": 11 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, 1, func(t *testing.T, w *queueWorld) {
				w.add(0, "old", "older")
				w.configure(sdk.QueueSettings{})
				w.Advance(wait)
				w.ok(w.resetTo(w.ctx, 2))
				w.add(0, "new")
				w.finish("new#1")
				w.crashAndRestore()
				w.finish("new#1")
			})
		})
	}
}

func TestARestoreRepeatsTheJobsSinceAResetToAnEarlierOffset(t *testing.T) {
	withQueue(t, 1, func(t *testing.T, w *queueWorld) {
		w.add(0, "a", "b", "c")
		w.finish("a#1 b#1 c#1")
		w.Advance(11 * time.Minute)
		w.ok(w.resetTo(w.ctx, 1))
		w.finish("b#1 c#1")
		w.crashAndRestore()
		w.finish("b#1 c#1")
	})
}
