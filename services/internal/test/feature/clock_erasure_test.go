package feature_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// A feed erases purged copies only under a verified clock.
func TestDoubtedClockPromisesNoErasure(t *testing.T) {
	var ahead atomic.Int64
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: nodetest.ShiftedClocks(&ahead)}, func(t *testing.T, c *nodetest.Cluster) {
		w := newFeedWorld(c)
		source := w.source("a", "private")
		w.wantCopies("private")
		ahead.Store(int64(10 * time.Minute))
		w.Advance(time.Minute)
		d, err := w.Any().SDK().PurgeStream(w.Context(), source.Stream.String(), 0)
		w.Must(err)
		if !d.CopiesGoneTime.IsZero() {
			t.Errorf("the copies are said to be gone by %v, want no date", d.CopiesGoneTime)
		}
	})
}
