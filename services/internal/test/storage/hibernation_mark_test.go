package storage_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// An attempt to hibernate may be repeated many times while it waits for a feed, so it must add nothing to the log.
func TestOnlyTheCloseOfAnArchivedShardIsArchived(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0", "--hibernate-after=1m"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("n/s", 1)[0]
		c.Archive(id, "one")
		c.Settle()
		var manifests atomic.Int32
		c.Any().Faults.Watch(func(call fault.Call) {
			if call.Op == fault.Put && strings.HasPrefix(call.Key, "manifests/") {
				manifests.Add(1)
			}
		})
		c.AwaitHibernation(id)
		if got := manifests.Load(); got != 1 {
			t.Errorf("manifests written for the hibernation = %d, want 1", got)
		}
		c.Holds(id, "one")
	})
}
