package server_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// A rolling restart can interrupt a scheduled snapshot, and "status --wait" must then wait for the next attempt.
func TestAnInterruptedScheduledSnapshotEndsByItself(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--snapshot-every=10m"}}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Any()
		c.Append(c.Create("app/log", 1)[0], "one")
		end := n.Faults.Inject(fault.Fault{Op: fault.Put, Key: "snapshots/", Times: -1, Delay: time.Hour})
		c.Within(15*time.Minute, "a snapshot is being taken", func() bool {
			rows, err := n.Catalog.Snapshots().List(c.Context())
			return err == nil && len(rows) > 0 && rows[0].State == catalog.SnapshotTaking
		})
		n.Kill()
		n.Start()
		c.Eventually("status has a problem", func() bool { return len(c.Health().GetProblemDetails()) > 0 })
		if p := c.Health().GetProblemDetails()[0]; p.GetKind() != string(problem.SnapshotFailed) || !p.GetCanEndByItself() {
			t.Errorf("problem = %v, want a failed snapshot that can end by itself", p)
		}
		end()
		c.Within(15*time.Minute, "the problem has ended", func() bool { return len(c.Health().GetProblemDetails()) == 0 })
	})
}
