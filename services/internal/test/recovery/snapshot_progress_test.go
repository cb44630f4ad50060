package recovery_test

import (
	"slices"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/recovery/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// The input's leader is slow, so the snapshot captures it after the output.
func TestAPositionIsNeverAheadOfItsOutput(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		input, output := c.LedBy(c.Nodes[1], "t/input"), c.LedBy(c.Nodes[2], "t/output")
		c.Append(input, slices.Repeat([]string{"in"}, 200)...)
		c.Nodes[1].Faults.Inject(fault.Fault{Op: fault.Put, Delay: time.Second, Times: -1})
		taken := make(chan string, 1)
		for done := uint64(1); len(taken) == 0; done++ {
			c.Append(output, "out")
			c.Commit(input, "pipeline", done)
			switch done {
			case 3:
				go c.Archive(input, "in") // The capture has to wait for this upload.
			case 5:
				go func() { taken <- c.Snapshot() }()
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: <-taken})
		if position, written := c.Position(input, "pipeline"), uint64(len(c.Read(output, 0))); position < 5 || position > written {
			t.Errorf("the position is %d, want 5 to %d, the number of output records", position, written)
		}
	})
}

// A damaged index of packs has the same effect until the compactor has written it again.
func TestASnapshotKeepsPositionsThatItCannotRead(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		id, client := c.Create("t/input", 1)[0], c.Any().SDK()
		c.Must(client.Transact(c.Context(), func(tx *sdk.Tx) error { return tx.Append(c.Context(), "t/input", sdk.Record{}) }))
		c.Commit(id, "pipeline", 1)
		c.Snapshot()
		mend := c.Any().Faults.Inject(fault.Fault{Op: fault.Load, Key: "manifests/t/input/", Corrupt: true, Times: -1})
		snapshot := c.Snapshot()
		mend()
		if list, err := client.Snapshots(c.Context(), snapshot); err != nil || !list[0].GetNotAtomic() || list[0].GetMissing() > 0 {
			t.Errorf("the snapshot is %v (error %v), want it complete and marked as not atomic", list, err)
		}
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		if got := c.Position(id, "pipeline"); got != 1 {
			t.Errorf("the restored position is %d, want 1", got)
		}
	})
}
