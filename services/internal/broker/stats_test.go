package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/varve-io/varve/services/internal/test/nodetest"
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
