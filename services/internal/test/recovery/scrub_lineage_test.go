package recovery_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk"
	"github.com/varve-io/varve/services/internal/node/restore"
	"github.com/varve-io/varve/services/internal/recovery/journal"
	"github.com/varve-io/varve/services/internal/test/nodetest"
)

func withoutPacks() nodetest.Options {
	return nodetest.Options{Flags: []string{"--shared-below=0", "--hibernate-after=5s", "--cache-disk=0"}}
}

// loseManifests stops a cluster, and deletes all manifests but the given ones.
func loseManifests(c *nodetest.Cluster, except []string) {
	c.Kill()
	lost := slices.DeleteFunc(c.Keys("manifests/"), func(key string) bool { return slices.Contains(except, key) })
	c.Must(c.Bucket.Delete(c.Context(), lost))
}

// afterRewind stops a restored cluster whose shard holds the kept records, "second" and "last", and deletes that
// cluster's manifests. The bucket has no packs, and still has a discarded record at the offset of "second".
func afterRewind(t *testing.T, kept []string, test func(*nodetest.Cluster, meta.ShardID)) {
	nodetest.Run(t, withoutPacks(), func(_ *testing.T, c *nodetest.Cluster) {
		id := c.Create("t/a", 1)[0]
		for _, value := range kept {
			c.Archive(id, value)
			c.AwaitHibernation(id)
		}
		snapshot := c.Snapshot()
		c.Archive(id, "discarded")
		c.Kill()
		old := c.Keys("manifests/")
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		c.Archive(id, "second")
		c.AwaitHibernation(id)
		c.Archive(id, "last")
		c.AwaitHibernation(id) // The row no longer says where the restore continued.
		loseManifests(c, old)
		test(c, id)
	})
}

func TestARebuiltManifestHasNoDiscardedSegment(t *testing.T) {
	for name, kept := range map[string][]string{"restored with a record": {"kept"}, "restored empty": nil} {
		t.Run(name, func(t *testing.T) {
			afterRewind(t, kept, func(c *nodetest.Cluster, id meta.ShardID) {
				for _, key := range c.Keys("streams/") {
					data, _, err := c.Bucket.Load(c.Context(), key, 1<<20)
					c.Must(err)
					if bytes.Contains(data, []byte("second")) {
						c.Must(c.Bucket.Delete(c.Context(), []string{key}))
					}
				}
				c.Start()
				_, err := c.Any().SDK().RepairShardWith(c.Context(), sdk.Shard{Stream: "t/a"}, sdk.RepairOptions{GiveUpGaps: true})
				c.Must(err)
				c.Holds(id, append(kept, "last")...)
			})
		})
	}
}

func restoreWithoutJournal(c *nodetest.Cluster) *nodetest.Cluster {
	c.Must(c.Bucket.Delete(c.Context(), c.Keys(journal.Folder)))
	c, _ = c.Restored(c.Bucket, restore.Options{AcceptLoss: true})
	return c
}

func TestARestoreWithoutJournalIgnoresADiscardedManifest(t *testing.T) {
	afterRewind(t, []string{"kept"}, func(c *nodetest.Cluster, id meta.ShardID) {
		restoreWithoutJournal(c).Holds(id, "kept", "second", "last")
	})
}

func TestADiscardedTrimIsNotRepeated(t *testing.T) {
	repair := func(c *nodetest.Cluster) *nodetest.Cluster {
		c.Start()
		_, err := c.Any().SDK().RepairShardWith(c.Context(), sdk.Shard{Stream: "t/a"}, sdk.RepairOptions{GiveUpGaps: true})
		c.Must(err)
		return c
	}
	t.Run("repair", func(t *testing.T) { recoverAfterDiscardedTrim(t, repair) })
	t.Run("repair after an append", func(t *testing.T) { recoverAfterDiscardedTrim(t, repair, "d") })
	t.Run("restore after an append", func(t *testing.T) { recoverAfterDiscardedTrim(t, restoreWithoutJournal, "d") })
}

func recoverAfterDiscardedTrim(t *testing.T, recovered func(*nodetest.Cluster) *nodetest.Cluster, later ...string) {
	nodetest.Run(t, withoutPacks(), func(t *testing.T, c *nodetest.Cluster) {
		id, shard := c.Create("t/a", 1)[0], sdk.Shard{Stream: "t/a"}
		c.Archive(id, "a")
		c.Archive(id, "b", "c")
		c.Commit(id, "e", 3)
		snapshot := c.Snapshot()
		_, err := c.Any().SDK().Trim(c.Context(), shard, 2)
		c.Must(err)
		c.AwaitHibernation(id)
		c.Kill()
		old := c.Keys("manifests/")
		c, _ = c.Restored(c.Bucket, restore.Options{Snapshot: snapshot})
		for _, group := range []string{"f", "g", "h", "i"} { // The log passes the LSN of the trim without a segment.
			c.Commit(id, group, 1)
			c.AwaitHibernation(id)
		}
		for _, value := range later {
			c.Archive(id, value)
			c.AwaitHibernation(id)
		}
		loseManifests(c, old)
		c = recovered(c)
		c.Holds(id, append([]string{"a", "b", "c"}, later...)...)
		if got := c.Position(id, "e"); got != 3 {
			t.Errorf("the position from before the restore is %d, want 3", got)
		}
	})
}
