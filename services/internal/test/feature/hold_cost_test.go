package feature_test

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A trim that forced an upload would cause another round, and that would find the next finished job to trim. Without
// shared objects, a short shard is trimmed like one with a long list of segments.
func TestFinishingOverdueJobsCostsFewUploads(t *testing.T) {
	const jobs, limit = 200, 20
	o := nodetest.Options{Brokers: 1, Flags: []string{"--shared-below=0"}}
	withHeldStream(t, o, retaining(forAMinute()), func(t *testing.T, w *holdWorld) {
		w.Archive(w.id, slices.Repeat([]string{"job"}, jobs)...)
		wantHolder(w.Cluster, w.id, "queue workers")
		traffic := w.Measure(func() {
			for i := range jobs {
				w.Must(w.takeOne().Ack(w.Context()))
				if i == 0 {
					w.Archive(w.id, "late") // This begins a round.
				}
				time.Sleep(40 * time.Millisecond)
			}
		})
		if traffic.Requests > limit {
			t.Errorf("the bucket got %d requests while %d jobs were finished, want at most %d", traffic.Requests, jobs, limit)
		}
		awaitFirstOffset(w.Cluster, w.id, jobs)
	})
}
