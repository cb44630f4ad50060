package server_test

import (
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// Such a sync is overdue for a part of its time, and ends before it alone shows that the disk fails.
func TestSyncsOfSeveralSecondsDemoteABrokerInTime(t *testing.T) {
	for _, delay := range []time.Duration{2800 * time.Millisecond, 4 * time.Second, 6 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
				victim := c.Nodes[2]
				load := startMixedLoad(c, victim)
				load.during(4 * time.Second)
				defer victim.SlowSyncs(delay)()
				load.during(promisedPause)
				if got := victim.Broker.Fitness().Own(); !got.Demoted() {
					t.Errorf("after %v the broker is %+v, want it demoted", promisedPause, got)
				}
			})
		})
	}
}
