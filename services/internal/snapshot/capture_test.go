package snapshot_test

import (
	"testing"

	"github.com/varve-io/varve/services/internal/nodetest"
)

func TestASnapshotDoesNotTakeAMissingManifestForADeletedStream(t *testing.T) {
	o := nodetest.Options{Brokers: 2, Flags: []string{"--shared-below=0"}} // Only segments have manifests.
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		for _, value := range []string{"a", "b", "c"} {
			c.Archive(id, value)
		}
		c.Settle()
		c.Kill()
		if err := c.Bucket.Delete(t.Context(), c.Keys("manifests/")); err != nil {
			t.Fatal(err)
		}
		c.Start()
		c.Lead(c.Nodes[1], id)
		n := c.Nodes[0]
		if row, err := n.Broker.Snapshots().TakeAndWait(t.Context()); err != nil || row.Streams != 1 || row.Missing != 1 {
			t.Errorf("snapshot by %s = %+v (error %v), want one stream that was not captured in full", n.ID, row, err)
		}
	})
}
