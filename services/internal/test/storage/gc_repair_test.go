package storage_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The inputs of a merge wait for their grace when the merged segment and the manifests are lost.
// The repair names them again, so they are no longer garbage.
func TestSegmentsThatARepairNamesAgainAreNotDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, segmenting(1, "--hibernate-after=1m"))
		n := c.Nodes[0]
		id := n.Create("logs/app")
		var values []string
		for i := range 8 {
			values = append(values, ownSegment(fmt.Sprint(i)))
			n.Archive(id, values[i])
		}
		brokertest.AwaitHibernation(n, 3*time.Minute, id)
		m := brokertest.Newest(n, id)
		if len(m.Segments) != 1 {
			t.Fatalf("the manifest names %d segments, want the merged one", len(m.Segments))
		}
		brokertest.RemoveObjects(n, append(n.Cluster().Keys("manifests/"), m.Segments[0].Key)...)
		// No merge can replace the segments a second time.
		n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Times: -1, Before: bucket.ErrDenied})
		if r := brokertest.Repair(c, id, true); !r.ManifestRebuilt || r.GivenUp != (tiering.OffsetRange{}) {
			t.Fatalf("repair = %+v, want a rebuilt manifest and nothing given up", r)
		}
		time.Sleep(3 * brokertest.Grace)
		wantKeys(t, n, "streams/", 8)
		brokertest.Want(t, n.Read(id, 0), values...)
	})
}
