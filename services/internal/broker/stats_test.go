package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/services/internal/node"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/wal/vfs/vfstest"
)

func TestStatsOfAShardThatIsIdleSinceARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, archived := range []bool{false, true} {
			c := nodetest.Start(t, nodetest.Options{})
			n := c.Nodes[0]
			id := n.Create("n/s")
			n.Archive(id, "a", "b")
			write := n.Append
			if archived {
				write = n.Archive
			}
			last := write(id, "c")
			n.Kill()
			if err := n.TryStart(); err != nil {
				t.Fatal(err)
			}
			got := n.Broker.ReplicaStats(c.Context(), id)
			if got.Unknown != "" || got.First != 0 || got.Next != 3 || got.Bytes == 0 || got.LastAppend != last.Time {
				t.Errorf("archived %t: stats = %+v, want 3 records, their bytes, and the last append at %d", archived, got, last.Time)
			}
		}
	})
}

// Two followers commit a batch without their leader, whose own log does not have it yet.
func TestStatsIncludeABatchThatTheLeaderHasNotWritten(t *testing.T) {
	var disk *vfstest.Fault
	options := nodetest.Options{Brokers: 3, Tune: func(n *nodetest.Node, o *node.Options) {
		if n.ID == "a" {
			disk = vfstest.NewFault(o.FS)
			o.FS = disk
		}
	}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		leader := c.Node("a")
		id := streamLedBy(c, leader)
		c.Settle()

		resume := make(chan struct{})
		defer close(resume)
		disk.Hook(func(o vfstest.Op) {
			if o.Kind.Changes() {
				<-resume
			}
		}, nil)
		last := leader.Append(id, "last")
		got := leader.Broker.ReplicaStats(c.Context(), id)
		if got.Unknown != "" || got.Next != 2 || got.LastAppend != last.Time {
			t.Errorf("stats = %+v, want 2 records, and the last append at %d", got, last.Time)
		}
	})
}
