package snapshot_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/brokertest"
	"github.com/varve-io/varve/services/servicetest"
)

func TestASnapshotDoesNotTakeAMissingManifestForADeletedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := servicetest.Start(t, servicetest.Options{})
		brokertest.ThreeSegments(n)
		time.Sleep(5 * time.Second)
		n.Kill()
		brokertest.MoveAway(t, n, n.Keys("manifests/")...)
		n.Restart(nil)
		if row, err := n.Broker.Snapshots().TakeAndWait(t.Context()); err != nil || row.Streams != 1 || row.Missing != 1 {
			t.Errorf("snapshot = %+v (error %v), want one stream that was not captured in full", row, err)
		}
	})
}
