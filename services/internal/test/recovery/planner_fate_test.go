package recovery_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/test/nodetest"
	"github.com/varve-io/varve/tiering/bucket/fault"
)

func adopt(c *nodetest.Cluster, name string) {
	_, err := c.Any().SDK().AdoptLeftOut(c.Context(), []string{name}, false)
	c.Must(err)
}

func replace(c *nodetest.Cluster, snapshot string) error {
	_, err := c.Any().SDK().UndeleteStream(c.Context(), &sdk.Undelete{Stream: "t/a", Snapshot: snapshot, Replace: true, RequestId: "1"})
	return err
}

func TestADiscardedStreamStaysDiscardedAndIsFreed(t *testing.T) {
	nodetest.Run(t, quick(), func(t *testing.T, c *nodetest.Cluster) {
		snapshot := c.Snapshot()
		c.Archive(c.Create("t/a", 1)[0], "a")
		for _, o := range []restore.Options{{Snapshot: snapshot}, {}} {
			c.Kill()
			c, _ = c.Restored(c.Bucket, o)
			if _, err := c.Any().SDK().GetStream(c.Context(), "t/a"); !errors.Is(err, sdk.ErrNotFound) {
				t.Errorf("GetStream = %v, want no stream", err)
			}
		}
		c.Must(c.Any().SDK().Inherit(c.Context()))
		c.Within(10*time.Minute, "its objects are deleted", func() bool { return len(c.Keys("streams/")) == 0 })
		if steps := c.Health().GetSteps(); len(steps) > 0 {
			t.Errorf("the steps are %q, want none", steps)
		}
	})
}

func TestAnAdoptionThatTheJournalLacksIsKept(t *testing.T) {
	nodetest.Run(t, quick(), func(_ *testing.T, c *nodetest.Cluster) {
		snapshot := c.Snapshot()
		id := c.Create("t/a", 1)[0]
		c.Archive(id, "a")
		c.Kill()
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		withoutJournal(c, func() {
			adopt(c, "t/a")
			c.Archive(id, "b")
		})
		c, _ = c.Restored(c.Bucket, restore.Options{})
		c.Holds(id, "a", "b")
	})
}

func TestAnUndeletedStreamIsRestoredWithoutItsManifest(t *testing.T) {
	nodetest.Run(t, quick(), func(_ *testing.T, c *nodetest.Cluster) {
		c.Archive(c.Create("t/a", 1)[0], "a")
		c.Must(replace(c, c.Snapshot()))
		id := c.Shard("t/a", 0)
		c.Kill()
		c.Must(c.Bucket.Delete(c.Context(), c.Keys("manifests/")))
		c, _ = c.Restored(c.Bucket, restore.Options{AcceptLoss: true})
		c.Holds(id, "a")
	})
}

func TestAReplacementThatCannotBeCopiedDeletesNothing(t *testing.T) {
	nodetest.Run(t, quick(), func(t *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		c.Archive(id, "the old record")
		damaged := c.Snapshot()
		c.Delete(id)
		_, err := nodetest.FlipText(c.Context(), c.Bucket, "the old record")
		c.Must(err)

		id = c.Create("t/a", 1)[0]
		heal := c.Any().Faults.Inject(fault.Fault{Op: fault.Put, Key: "streams/", Times: -1})
		c.Append(id, "new")
		incomplete := c.Snapshot()
		heal()
		for _, snapshot := range []string{damaged, incomplete} {
			if err := replace(c, snapshot); err == nil || !strings.Contains(err.Error(), "is unchanged") {
				t.Errorf("undelete from %s = %v, want a refusal", snapshot, err)
			}
			c.Holds(id, "new")
		}
	})
}
