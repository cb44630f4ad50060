package recovery_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// Nothing keeps the objects of a snapshot without a row, but a restore would take its descriptor for the newest.
func TestASnapshotThatWasGivenUpGetsNoDescriptor(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.LedBy(c.Nodes[0], "t/s")
		late := c.Nodes[2]
		hold := late.Faults.Hold(fault.Fault{Op: fault.Put, Key: "snapshots/"})
		defer hold.Release()
		_, err := late.Broker.Snapshots().Take(c.Context(), false)
		c.Must(err)
		<-hold.Arrived()
		heal := late.CutCatalog()
		c.Eventually("another broker has removed the snapshot", func() bool {
			c.Must(c.Nodes[0].Broker.Snapshots().Clean(c.Context()))
			rows, err := c.Nodes[0].Catalog.Snapshots().List(c.Context())
			return err == nil && len(rows) == 0
		})
		heal()
		late.Faults.Inject(fault.Fault{Op: fault.Delete, Key: "snapshots/", Times: -1}) // As if it stopped before it could clean up.
		hold.Release()
		c.Advance(time.Minute)
		for _, key := range c.Keys("snapshots/") {
			if nodetest.KindOf(key) == "snapshot descriptor" {
				t.Errorf("the bucket has %s, want no descriptor", key)
			}
		}
	})
}
