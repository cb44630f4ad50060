package storage_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The leader begins its round before it resigns, and waits for the catalog until after the last check of the purge.
func TestAnIsolatedLeaderLeavesNoSegmentOfADeletedStream(t *testing.T) {
	flags := []string{"--segment-age=1s", "--shared-below=0", "--sweep-interval=1s", "--sweep-grace=1s"}
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: flags}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		id, leader := c.Create("n/s", 1)[0], c.Nodes[2]
		c.Append(id, "first")
		c.Lead(leader, id)
		c.Append(id, "secret")
		healBrokers, healCatalog := leader.Isolate(), leader.CutCatalog()
		c.Delete(id)
		time.Sleep(2 * time.Minute)
		healBrokers()
		healCatalog()
		c.Advance(time.Minute)
		if keys := c.Keys("streams/n/"); len(keys) > 0 {
			t.Errorf("the bucket still has %v", keys)
		}
	})
}
