package recovery_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/base/job"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/storage/archive"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func TestARepairNeverTakesDiscardedRecords(t *testing.T) {
	nodetest.Run(t, options(), func(_ *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		c.Archive(id, "kept")
		snapshot := c.Snapshot()
		c.Archive(id, "discarded"+strings.Repeat(".", 5000))
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		c.PauseJob(job.Compactor)
		c.Archive(id, "the lost record")
		c.Archive(id, "last")
		c.AwaitHibernation(id) // The row no longer says where the restore continued.
		c.Kill()
		_, err := nodetest.FlipText(c.Context(), c.Bucket, "the lost record")
		c.Must(err)
		c.Start()
		_, err = c.Any().SDK().RepairShardWith(c.Context(), sdk.Shard{Stream: "t/a"}, sdk.RepairOptions{GiveUpGaps: true})
		c.Must(err)
		c.Holds(id, "kept", "last")
	})
}

func TestAnInterruptedRepairKeepsTheSoundBlocks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Flags: []string{"--sweep-interval=2s", "--sweep-grace=5s", "--cache-disk=0"}}, func(_ *testing.T, c *nodetest.Cluster) {
		id, block := c.Create("t/a", 1)[0], strings.Repeat(".", 1000_000)
		c.Append(id, block, block)
		c.Archive(id, "the lost record"+block)
		c.Archive(id, "last")
		c.Kill()
		_, err := nodetest.FlipText(c.Context(), c.Bucket, "the lost record")
		c.Must(err)
		c.Start()
		repair := func(ctx context.Context) error {
			_, err := c.Any().Broker.Archiver().RepairWith(ctx, id, archive.RepairOptions{Apply: true, GiveUpGaps: true})
			return err
		}
		c.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "manifests/", After: context.Canceled})
		if repair(c.Context()) == nil {
			c.T.Fatal("the repair was not interrupted")
		}
		c.Kill()
		c.Start()
		c.Advance(time.Minute)
		c.Archive(id, "after")
		c.Advance(time.Minute)
		c.Must(repair(c.Context()))
		c.Holds(id, block, block, "last", "after")
	})
}

func TestARepairDoesNotGiveUpSlicesThatHaveMoved(t *testing.T) {
	nodetest.Run(t, options(), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		resume := c.PauseJob(job.Compactor)
		values := strings.Fields("a b c d e f g h")
		for _, value := range values {
			c.Archive(id, value)
		}
		c.AwaitHibernation(id)
		first := c.Keys("packs/0000000000000001/uploaded/")[0]
		held := c.Any().Faults.Hold(fault.Fault{Op: fault.List, Key: "streams/t/"})
		repaired := make(chan struct{})
		go func() {
			defer close(repaired)
			if r, err := c.Any().Broker.Archiver().Repair(t.Context(), id, false); err != nil || r.Start != 0 || len(r.Gaps) > 0 {
				t.Errorf("repair = %+v, %v, want no loss", r, err)
			}
		}()
		<-held.Arrived()
		resume()
		c.Eventually("the compactor deletes the packs", func() bool { return !slices.Contains(c.Keys("packs/"), first) })
		held.Release()
		<-repaired
		c.Holds(id, values...)
	})
}
