package storage_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/varve-io/varve/services/internal/test/brokertest"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// A repair can put older segments back into the manifest. A job that was planned before it would
// then remove null values whose older values have returned.
//
// Rows: K2
func TestARepairEndsTheRunningCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, options(1))
		n := c.Nodes[0]
		id := n.CreateWith("a/b", compactAfterAMinute)
		sendKeyed(t, c, id, 1, "a1", "a2")
		upload := fault.Fault{Match: func(c fault.Call) bool { return c.Op == fault.Put && strings.Contains(c.Key, "streams/a/") }}
		first := n.Faults.Hold(upload)
		<-first.Arrived()
		second := n.Faults.Hold(upload)
		brokertest.Repair(c, id, true)
		first.Release()
		select {
		case <-second.Arrived(): // A new job uploads its output.
		case <-time.After(time.Minute):
		}
		if got := survivors(t, c, id); len(got) != 2 {
			t.Errorf("values = %q, want both, because the job from before the repair must change nothing", got)
		}
		second.Release()
		brokertest.Await(t, time.Minute, "the next compaction", func() bool {
			return len(survivors(t, c, id)) < 2
		})
		if got := survivors(t, c, id); !slices.Equal(got, []string{"a2"}) {
			t.Errorf("after the next job: values = %q, want the last", got)
		}
	})
}
