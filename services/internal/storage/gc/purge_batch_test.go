package gc

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/tiering/bucket/fault"
)

// deleteInWaves deletes more groups of streams than the pace allows batches. After each group, it lets the collector
// do all that needs no timer of the pace.
func (r *rig) deleteInWaves(prefix string, objects int) {
	const waves, streams = 4 * batchBurst, 4
	for wave := range waves {
		r.deleteStreams(fmt.Sprint(prefix, wave, "-"), streams, objects)
		time.Sleep(time.Millisecond)
		synctest.Wait()
	}
}

func TestPurgesOfStreamsWithObjectsDoNotWaitForAFullBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, 0)
		r.deleteInWaves("large", 1)
		r.wantObjects("streams/", 0)
		r.wantGauge("varve_gc_open_purges", 0, 0)
	})
}

func TestPurgesOfStreamsWithoutObjectsShareBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, 0)
		r.deleteStreams("large", 1, 1)
		time.Sleep(gatherFor)
		r.faults.ResetCounts()
		r.deleteInWaves("small", 0)
		time.Sleep(2 * gatherFor)
		r.wantGauge("varve_gc_open_purges", 0, 0)
		// A batch writes two objects. Beyond the burst, one batch follows the large stream, and one takes the rest.
		if got, most := r.faults.Count(fault.Put), int64(2*(batchBurst+2)); got > most {
			t.Errorf("the purges made %d PUT requests, want at most %d", got, most)
		}
	})
}
