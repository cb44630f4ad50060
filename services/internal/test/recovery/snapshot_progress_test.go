package recovery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/snapshot"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

// snapshotBusyPipeline takes a snapshot in which the input's leader is slow, so that it is captured after the output.
func snapshotBusyPipeline(c *nodetest.Cluster) (input, output meta.ShardID, id string) {
	input, output = c.LedBy(c.Nodes[1], "t/input"), c.LedBy(c.Nodes[2], "t/output")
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
	return input, output, <-taken
}

func TestAPositionIsNeverAheadOfItsOutput(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		input, output, id := snapshotBusyPipeline(c)
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: id})
		if position, written := c.Position(input, "pipeline"), uint64(len(c.Read(output, 0))); position < 5 || position > written {
			t.Errorf("the position is %d, want 5 to %d, the number of output records", position, written)
		}
	})
}

func TestALostManifestDoesNotUndoTheReturnToASnapshot(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3, Flags: []string{"--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		input, output, id := snapshotBusyPipeline(c)
		c.Advance(11 * time.Minute)
		c.Kill()
		before := c.Keys("manifests/t/input/")
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: id})
		c.Kill()
		deleteManifestsExcept(c, "t/input", before)
		c, _ = c.Restored(c.Bucket, restore.Options{AcceptLoss: true})
		if position, written := c.Position(input, "pipeline"), uint64(len(c.Read(output, 0))); position > written {
			t.Errorf("the position is %d, want at most %d, the number of output records", position, written)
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
		rows, err := c.Any().Catalog.Snapshots().List(c.Context())
		c.Must(err)
		store, row := c.Any().Store, rows[len(rows)-1]
		c.Must(store.Snapshots().Hide(c.Context(), row.ID))
		c.Must(c.Any().Broker.Snapshots().Check(c.Context(), store, row)) // It writes the descriptor again.
		c.Kill()
		c, result := c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		if notices := strings.Join(result.Notices, "; "); !strings.Contains(notices, "ahead of their output") {
			t.Errorf("the restore's notices are %q, want a warning about positions", notices)
		}
		if got := c.Position(id, "pipeline"); got != 1 {
			t.Errorf("the restored position is %d, want 1", got)
		}
	})
}

func TestASnapshotFailsIfOnlyItsSecondPassReachesAPosition(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--shared-below=0"}}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/input", 1)[0]
		c.Archive(id, "in")
		c.Commit(id, "pipeline", 1)
		// The first pass gives up after two minutes.
		time.AfterFunc(130*time.Second, c.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "/t/input/", Times: -1}))
		row, err := c.Any().Broker.Snapshots().TakeAndWait(t.Context())
		if err != nil || row.State != catalog.SnapshotLeaving {
			t.Errorf("the snapshot is %+v (error %v), want it to fail rather than lack the position", row, err)
		}
		c.Snapshot()
	})
}

// The first pass waits on a leader that is cut off. It returns as a follower, and gets a base from its successor.
func TestASnapshotDoesNotTrustAFormerLeader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		former := c.Nodes[1]
		id := c.LedBy(former, "t/input")
		c.Archive(id, "in")
		c.Commit(id, "pipeline", 1)
		c.Delay(15*time.Millisecond, 20*time.Millisecond)
		heal := former.Isolate()
		captured := make(chan snapshot.Captured)
		go func() { captured <- former.Broker.Snapshots().Capture(t.Context(), []meta.ShardID{id})[0] }()
		time.Sleep(20 * time.Second)
		c.Archive(id, "more")
		heal()
		if got := <-captured; !strings.Contains(fmt.Sprint(got.Err), "its leader changed") {
			t.Errorf("a broker that has lost the shard captures it at %+v (error %v), want a refusal", got.Row.Base, got.Err)
		}
	})
}
