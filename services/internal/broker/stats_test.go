package broker_test

import (
	"testing"

	"github.com/varve-io/varve/services/servicetest"
)

func TestStatsOfAShardThatIsIdleSinceARestart(t *testing.T) {
	for _, archived := range []bool{false, true} {
		n := servicetest.Start(t, servicetest.Options{})
		id := n.Create("n/s")
		n.Archive(id, "a", "b")
		write := n.Append
		if archived {
			write = n.Archive
		}
		last := write(id, "c")
		n.Kill()
		if err := n.Open(); err != nil {
			t.Fatal(err)
		}
		got := n.Broker.ReplicaStats(n.Context(), id)
		if got.Unknown != "" || got.First != 0 || got.Next != 3 || got.Bytes == 0 || got.LastAppend != last.Time {
			t.Errorf("archived %t: stats = %+v, want 3 records, their bytes, and the last append at %d", archived, got, last.Time)
		}
	}
}
