package recovery_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestVerificationFindsACorruptRecordWithinAMonth(t *testing.T) {
	for name, flags := range map[string][]string{"in a pack": nil, "in a segment": {"--shared-below=0"}} {
		t.Run(name, func(t *testing.T) {
			var skipped atomic.Int64
			nodetest.Run(t, nodetest.Options{Flags: flags, Tune: nodetest.SkippedTime(&skipped)}, func(t *testing.T, c *nodetest.Cluster) {
				const value = "a record that is never read"
				id := c.Create("app/orders", 1)[0]
				c.Archive(id, value)
				c.Within(2*time.Hour, "the shard hibernates", func() bool {
					c.Advance(10 * time.Minute)
					return c.Hibernates(id)
				})
				c.Snapshot()
				c.Advance(time.Minute)
				keys, err := nodetest.FlipText(c.Context(), c.Bucket, value)
				c.Must(err)
				if len(keys) == 0 {
					t.Fatal("no object has the record")
				}
				for range 31 {
					skipped.Add(int64(24 * time.Hour))
					c.Advance(2 * time.Minute)
					if len(c.Health().GetShards()) > 0 {
						return
					}
				}
				t.Errorf("the status after 31 days is {%v}, want the damaged shard in it", c.Health())
			})
		})
	}
}
