package recovery_test

import (
	"context"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/backup"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket"
	"github.com/varve-io/varve/tiering/bucket/fault"
	"github.com/varve-io/varve/tiering/bucket/mem"
)

func logsOf(nodes ...*nodetest.Node) (o restore.Options) {
	for _, n := range nodes {
		o.Logs = append(o.Logs, n.LogDir())
	}
	return o
}

func TestCommittedRecordsComeFromTheLogsAndOthersAreExported(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Brokers: 3}, func(t *testing.T, c *nodetest.Cluster) {
		id, unarchived, deleted := c.Create("t/a", 1)[0], c.Create("t/b", 1)[0], c.Create("t/c", 1)[0]
		c.Archive(id, "archived")
		c.Append(id, "committed")
		c.Commit(id, "g", 2)
		c.Append(unarchived, "only in the logs")
		c.Append(deleted, "deleted")
		c.Delete(deleted)
		leader := c.Leader(id)
		for _, n := range leader.Others() {
			n.Kill()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if _, err := leader.SDK().Append(ctx, "t/a", []sdk.Record{{Value: []byte("uncommitted")}}); err == nil {
			t.Fatal("an append without a quorum succeeds")
		}
		c.Kill()
		next, result := c.Restored(c.Bucket, logsOf(c.Nodes...))
		if result.Exported != 1 || result.Streams != 2 || next.Position(id, "g") != 2 {
			t.Errorf("%d records are exported, %d streams restored, and the position is %d; want 1, 2 and 2", result.Exported, result.Streams, next.Position(id, "g"))
		}
		next.Archive(id, "after")
		next.Kill()
		next, _ = next.Restored(c.Bucket, restore.Options{Deep: true})
		next.Holds(id, "archived", "committed", "after")
		next.Holds(unarchived, "only in the logs")
		if faults := nodetest.Faults(t, c.Bucket); len(faults) > 0 {
			t.Errorf("fsck finds %+v", faults)
		}
	})
}

func TestLogsOfAReplacedClusterAreOnlyExported(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 2)[0]
		c.Append(id, "old")
		c.Settle()
		c.Kill()
		next, _ := c.Restored(c.Bucket, restore.Options{})
		next.Archive(id, "new")
		next.Kill()
		next, result := c.Restored(c.Bucket, logsOf(c.Nodes...))
		next.Holds(id, "new")
		if result.Exported != 1 {
			t.Errorf("%d records are exported, want 1", result.Exported)
		}
	})
}

func TestLogsAddRecordsButNoProgressToABackupCopy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id, second := c.Create("t/a", 1)[0], mem.New("second")
		c.Append(id, "a")
		c.Commit(id, "g", 1)
		_, err := backup.Copy(t.Context(), backup.CopyOptions{From: c.Bucket, To: second, Snapshot: c.Snapshot()})
		c.Must(err)
		c.Append(id, "b")
		c.Commit(id, "g", 2)
		c.Kill()
		o := logsOf(c.Nodes...)
		o.LogReplicas = 1
		c, _ = c.Restored(second, o)
		c.Holds(id, "a", "b")
		if got := c.Position(id, "g"); got != 1 {
			t.Errorf("the position is %d, want the snapshot's 1", got)
		}
	})
}

func TestAnInterruptedRestoreDoesNotSupersedeTheLogs(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		c.Archive(id, "a")
		c.Append(id, "b")
		c.Kill()
		failing := fault.New(c.Bucket)
		failing.Inject(fault.Fault{Op: fault.Put, Key: "journal/", Before: bucket.ErrDenied, Times: -1})
		if _, err := nodetest.New(t, nodetest.Options{Bucket: failing}).Restore(restore.Options{}); err == nil {
			t.Fatal("the restore was not interrupted")
		}
		c, _ = c.Restored(c.Bucket, logsOf(c.Nodes...))
		c.Holds(id, "a", "b")
	})
}
