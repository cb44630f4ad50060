package connect_test

import (
	"fmt"
	"testing"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// A client that knows one broker, which does not lead the stream, reads it from its start to
// its tail: that broker serves what is archived, and the leader the rest. Every record comes
// once.
//
// Rows: T11, C2
func TestT11_FromThePastToTheTail(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("logs/app", 1)[0]
		for i := range 20 {
			c.Archive(id, fmt.Sprint(2*i), fmt.Sprint(2*i+1))
		}
		for i := range 5 {
			c.Append(id, fmt.Sprint(40+i))
		}
		c.Settle() // until the others know what is archived
		for _, n := range c.Leader(id).Others() {
			n.Faults.ResetCounts()
			client := n.SDK()
			for _, o := range [][]sdk.ReadOption{{sdk.FromStart()}, {sdk.FromOffset(7)}, {sdk.FromStart(), sdk.Follow(), sdk.Limit(45)}} {
				next := 0
				for r, err := range client.Read(t.Context(), "logs/app", o...) {
					if next == 0 {
						next = int(r.Offset)
					}
					if err != nil || r.Offset != uint64(next) || string(r.Value) != fmt.Sprint(next) {
						t.Fatalf("record %d, want %d: %q, %v", r.Offset, next, r.Value, err)
					}
					next++
				}
				if next != 45 {
					t.Errorf("broker %s: it ends at %d", n.ID, next)
				}
			}
			if n.Faults.Count(fault.Get) == 0 {
				t.Errorf("broker %s served nothing", n.ID)
			}
		}
	})
}
