package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func TestEveryScheduledSnapshotIsVerified(t *testing.T) {
	o := options()
	o.Flags = append(o.Flags, "--snapshot-every=1m")
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		const verified, failing = "varve_backup_verified_timestamp_seconds", "varve_backup_verification_failing"
		id := c.Create("t/a", 1)[0]
		c.Archive(id, strings.Repeat(".", 5000))
		c.Advance(200 * time.Second)
		last := c.Any().Scrape()[verified]
		if age := time.Since(time.Unix(int64(last), 0)); age > 70*time.Second || c.Health().GetBackup().GetVerifiedSnapshot() == "" {
			t.Errorf("the verified snapshot is %v old, and the status is {%v}; want the newest", age, c.Health())
		}
		c.Kill()
		c.Must(c.Bucket.Delete(c.Context(), c.Keys("streams/")))
		c.Start()
		c.Advance(2 * time.Minute)
		if now := c.Any().Scrape(); now[failing] != 1 || now[verified] != last || len(c.Health().GetProblems()) == 0 {
			t.Errorf("failing = %v, verified = %v, and the status is {%v}; want 1, %v and a problem", now[failing], now[verified], c.Health(), last)
		}
	})
}

func TestASnapshotIsVerifiedWhateverTheMemoryLimit(t *testing.T) {
	o := options()
	o.Flags = append(o.Flags, "--memory-limit=128MiB")
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		for i := range 44 {
			c.Create(fmt.Sprint("t/wide", i), 256)
		}
		id := c.Snapshot()
		c.Advance(5 * time.Second)
		if got := c.Health().GetBackup().GetVerifiedSnapshot(); got != id {
			t.Errorf("the last verified snapshot is %q, want %s", got, id)
		}
	})
}
