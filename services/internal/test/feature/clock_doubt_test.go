package feature_test

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

// The bucket's clock neither verifies nor refutes a clock that is ten minutes ahead.
func TestClockThatIsAheadDeletesNothingUntilItIsConfirmed(t *testing.T) {
	var ahead atomic.Int64
	nodetest.Run(t, nodetest.Options{Brokers: 1, Tune: nodetest.ShiftedClocks(&ahead)}, func(t *testing.T, c *nodetest.Cluster) {
		c.CreateNamespace("n")
		settings := &varvev1.StreamSettings{RetentionAge: durationpb.New(70 * time.Minute)}
		id := c.CreateWith(&varvev1.CreateStreamRequest{Stream: "n/log", Settings: settings})[0]
		c.Archive(id, "young")
		ahead.Store(int64(10 * time.Minute))
		c.Advance(65 * time.Minute)
		if start := firstOffsetOf(c, id); start != 0 {
			t.Fatalf("the first offset is %d after 65 of 70 minutes, want 0", start)
		}
		c.Must(errorOf(c.Any().SDK().ConfirmClock(c.Context())))
		c.Within(5*time.Minute, "the confirmed clock expires the record", func() bool { return firstOffsetOf(c, id) == 1 })
	})
}
