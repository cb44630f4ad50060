package reader_test

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/services/internal/brokertest"
	"github.com/varve-io/varve/services/servicetest"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func TestReadsFindTheManifestThatTheLogNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &brokertest.OmittingBucket{Bucket: mem.New("test")}
		var o servicetest.Options
		o.Bucket = b
		n := servicetest.Start(t, o)
		id := brokertest.ThreeSegments(n)
		b.Hide("manifests/")
		n.Restart(brokertest.Stops["clean stop"](n))
		brokertest.StartOf(t, n, id)
		if spans, _, err := n.Broker.Reads().Locate(n.Context(), id, 0, 1<<20); err != nil || len(spans) != 3 {
			t.Errorf("Locate = %d segments, %v, want 3", len(spans), err)
		}
	})
}
