package recovery_test

import (
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/problem"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestStatusIsWorthWaitingForAsSoonAsTheClusterHasInherited(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 1}, func(t *testing.T, old *nodetest.Cluster) {
		old.Archive(old.Create("app/purged", 1)[0], "private")
		old.Snapshot()
		old.Kill()
		c, _ := old.Restored(old.Bucket, restore.Options{})
		client := c.SDK(sdk.Options{})
		_, err := client.PurgeStream(c.Context(), "app/purged", 0)
		c.Must(err)
		c.Within(30*time.Minute, "the status advises a command that works in a script", func() bool {
			return strings.Contains(strings.Join(c.Health().GetProblems(), "\n"), "`varve cluster inherit --yes`")
		})

		c.Must(client.Inherit(c.Context()))
		health := c.Health()
		for _, p := range problem.Decode(health.GetProblemDetails()) {
			if !p.CanEndByItself {
				t.Errorf("after the inherit, %q needs an operator, want only problems that end by themselves", p.Text)
			}
		}
		c.Within(15*time.Second, "the status has no problem", func() bool { return len(c.Health().GetProblems()) == 0 })
	})
}
