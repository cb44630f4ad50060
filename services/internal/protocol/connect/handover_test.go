package connect_test

import (
	"sync"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Rows: C7
func TestAPlannedStopLeavesNoAppendWithAnUnknownOutcome(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id, client := c.Create("logs/app", 1)[0], c.SDK(sdk.Options{})
		write := func(value string) {
			if _, err := client.Append(t.Context(), "logs/app", []sdk.Record{{Value: []byte(value)}}); err != nil {
				t.Errorf("appending %q: %v", value, err)
			}
		}
		write("before")
		c.Settle()
		leader := c.Leader(id)
		for _, follower := range leader.Others() {
			time.AfterFunc(100*time.Millisecond, c.Cut(leader, follower))
		}
		var writers sync.WaitGroup
		writers.Go(func() { write("in flight") })
		writers.Go(func() {
			time.Sleep(50 * time.Millisecond)
			write("during")
		})
		time.Sleep(10 * time.Millisecond)
		c.Must(leader.Stop())
		writers.Wait()
		c.Holds(id, "before", "in flight", "during")
	})
}
