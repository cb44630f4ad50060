package storage_test

import (
	"testing"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestAWokenShardKeepsItsManifest(t *testing.T) {
	nodetest.Run(t, lookupOptions(0), func(_ *testing.T, c *nodetest.Cluster) {
		l := newLookup(c, 1)
		l.coldShards()
		l.lastOfShards()
		l.want("requests of a second read", c.Measure(l.lastOfShards).Requests, 0)
	})
}
