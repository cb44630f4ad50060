package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func update(c *nodetest.Cluster, records uint64) *sdk.Stream {
	s, err := c.Any().SDK().UpdateStream(c.Context(), "t/a", &sdk.StreamSettings{RetentionRecords: &records}, 0, 0)
	c.Must(err)
	return s
}

func journaled(c *nodetest.Cluster) int64 {
	j, err := journal.Read(c.Context(), journal.In(c.Bucket), journal.AllGenerations)
	c.Must(err)
	if j.Doubt != "" || len(j.Streams) != 1 {
		c.T.Fatalf("the journal has %d streams and the doubt %q, want one stream", len(j.Streams), j.Doubt)
	}
	return j.Streams[0].Config.RetentionRecords
}

func TestAChangeThatMissesTheBucketIsShownAndWrittenLater(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("t/a", 2)
		c.Settle()
		heal := c.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: journal.Folder, Times: -1})
		if !update(c, 7).GetUnsaved() {
			t.Error("the answer does not say that the change is unsaved")
		}
		c.Eventually("the status shows the failure", func() bool {
			return strings.Contains(fmt.Sprint(c.Health().GetProblems()), "have not reached the bucket")
		})
		heal()
		c.Eventually("the journal has the change", func() bool { return journaled(c) == 7 })
		c.AwaitHealthy()
	})
}

func TestCheckpointsBoundTheJournal(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--sweep-interval=2s", "--sweep-grace=5s"}}, func(t *testing.T, c *nodetest.Cluster) {
		c.Create("t/a", 1)
		for i := range uint64(120) {
			update(c, i+1)
		}
		c.Within(10*time.Minute, "old entries are deleted", func() bool { return len(c.Keys(journal.Folder)) < 50 })
		if got := journaled(c); got != 120 {
			t.Errorf("the journal has the retention %d, want 120", got)
		}
	})
}
